import type { NameRules } from "../../dns/index.ts";
import { parseResolvConf } from "../../facts/index.ts";
import { closureOf, decide, enforced, namesOf } from "../../policy/index.ts";
import { attachmentsOf, type CnmContext } from "../context.ts";
import type { SandboxRecord } from "../records/records.ts";
import { containerOf, type PoliciesOf } from "./members.ts";

const dnsPort = { protocol: "udp", number: 53 } as const;

/**
 * Returns which names of the outside weft's resolver looks up for a sandbox. It looks up all if the sandbox could ask one of its name
 * servers by itself, through any of its networks. Otherwise it looks up those that the rules name.
 */
export function nameRulesOf(context: CnmContext, sandbox: SandboxRecord, policiesOf: PoliciesOf): NameRules {
  const container = containerOf(sandbox);
  const networks = attachmentsOf(context, sandbox.id).map(({ network }) => network);
  const outward = networks.filter(({ internal }) => !internal);
  // A sandbox without a way out has a name server only if its engine or its user has given it one.
  const ways = (outward.length > 0 ? outward : networks).map((network) => enforced(policiesOf(network)));
  const closures = ways.map((policies) => closureOf(policies, container, "egress"));
  const patterns = [...new Set(closures.flatMap((closure) => (closure ? namesOf(closure) : [])))];
  const mayAsk = () => {
    const servers =
      sandbox.dns.length > 0
        ? sandbox.dns
        : parseResolvConf(sandbox.hostResolvConf).nameservers.map(({ address }) => address);
    return servers.some((address) =>
      ways.some(
        (policies) => decide(policies, { container }, { address }, dnsPort).egress.ruling === "allowed",
      ),
    );
  };
  if (closures.includes(undefined) || mayAsk()) {
    const isWatched = networks.some(({ id }) => context.policyState.watchers.has(id));
    return { patterns, others: isWatched ? "forward and report" : "forward" };
  }
  return { patterns, others: container.labels === undefined ? "wait" : "refuse" };
}
