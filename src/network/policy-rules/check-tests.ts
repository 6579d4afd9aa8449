import { allowedPorts, commonPorts } from "./decide.ts";
import { endsOf, type NamedContainer, peerText, selectedBy } from "./examples.ts";
import { type Policy, type PolicyTest, peersOf } from "./policy.ts";
import { type PortRange, parsePorts, portsText } from "./ranges.ts";

/** An error or warning about a policy field. `path` locates the field, e.g. `tests.0`. */
export interface PolicyIssue {
  readonly policy: string;
  readonly path: string;
  readonly text: string;
}

/** Maximum peer comparisons per policy test. At the limit, a test blocks the daemon for about 1 s. */
const maxSteps = 5_000_000;

/** Runs the tests in one network's policies and returns the failures. Audit mode counts as enforced. */
export function failedTests(
  policies: readonly Policy[],
  containers: readonly NamedContainer[],
): readonly PolicyIssue[] {
  return policies.flatMap(({ name, select, tests = [] }) =>
    tests.flatMap((test, at) => {
      const text = failureOf(policies, containers, {
        ...test,
        from: test.from ?? select,
        to: test.to ?? select,
      });
      return text === undefined ? [] : { policy: name, path: `tests.${at}`, text };
    }),
  );
}

function failureOf(
  all: readonly Policy[],
  containers: readonly NamedContainer[],
  { from = {}, to = {}, port, expect }: PolicyTest,
): string | undefined {
  const range = port === undefined ? undefined : parsePorts(port);
  const policies = all.map((policy) => filterByPort(range, policy));
  const clients = endsOf(policies, from, containers);
  // A `*` DNS rule can allow any IP address, since anyone can point a DNS name at any address.
  const servers = endsOf(policies, to, containers).map((end) =>
    expect === "deny" && !end.container ? { names: ["*"], ...end } : end,
  );
  if (clients.length * servers.length * policies.flatMap(peersOf).length > maxSteps)
    return "the test matches too many rules. Use a smaller cidr or fewer ports";
  for (const client of clients)
    for (const server of servers) {
      const allowed = allowedPorts(policies, client, server);
      const open = range === undefined ? allowed : commonPorts(allowed, [range]);
      const isWhole =
        open === "all" ||
        (range !== undefined && open.some((one) => one.from === range.from && one.to === range.to));
      const isAny = open === "all" || (range !== undefined && open.length > 0);
      if (expect === "allow" ? isWhole : !isAny) continue;
      const what = `${server.members[0]} ${range === undefined ? "with ping" : `on port ${portsText(range)}`}`;
      return `test failed: ${client.members[0]} would ${expect === "allow" ? "not " : ""}be able to reach ${what}`;
    }
  return undefined;
}

/** Returns a copy of the policy with only the rules that apply to `range`. */
function filterByPort(range: PortRange | undefined, { ingress, egress, ...policy }: Policy): Policy {
  const applies = ({ ports }: { readonly ports?: readonly (string | number)[] | undefined }) =>
    ports === undefined || (range !== undefined && commonPorts(ports.map(parsePorts), [range]).length > 0);
  return { ...policy, ingress: ingress?.filter(applies), egress: egress?.filter(applies) };
}

/** Returns the selectors of a policy that match none of its network's containers. */
export function unmatchedSelectors(
  policy: Policy,
  containers: readonly NamedContainer[],
): readonly PolicyIssue[] {
  const tested = (policy.tests ?? []).flatMap((test, at) =>
    (["from", "to"] as const).flatMap((end) =>
      test[end] ? { peer: test[end], path: `tests.${at}.${end}` } : [],
    ),
  );
  const known = new Map<string, boolean>();
  return [{ peer: policy.select, path: "select" }, ...peersOf(policy), ...tested].flatMap(
    ({ peer, path }) => {
      if ("cidr" in peer || "dns" in peer || Object.keys(peer).length === 0) return [];
      const text = peerText(peer);
      known.set(text, known.get(text) ?? selectedBy(peer, containers).length > 0);
      return known.get(text)
        ? []
        : {
            policy: policy.name,
            path,
            text: `no container on network ${policy.network} currently matches ${text}`,
          };
    },
  );
}
