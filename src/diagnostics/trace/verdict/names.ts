import type { TraceHop } from "../../../api/index.ts";
import type { TraceTarget } from "../rpcs.ts";
import type { TraceFailure } from "./trace-context.ts";

/** A container or service that owns a name the source failed to resolve. */
export interface NameOwner {
  /** Display text, such as `container db on node2` or `service db`. */
  readonly text: string;
  readonly networks: readonly { readonly name: string; readonly isReachable: boolean }[];
}

/** The trace source, as described in the verdict. */
export interface TraceOrigin {
  readonly name: string;
  readonly node: string;
  readonly isHost: boolean;
  readonly isTask: boolean;
}

/** Returns the name resolution hop, or nothing if the target is an IP address. */
export function nameHops(
  { name, node }: TraceOrigin,
  to: string,
  { lookup, service }: TraceTarget,
): readonly TraceHop[] {
  const { result, addresses, queried } = lookup;
  const hop = { Node: node, Namespace: name, Direction: "forward", Rules: [] as string[] } as const;
  if (result === "address") return [];
  if (addresses.length === 0)
    return [{ ...hop, Step: "lost", Text: `${to} has no address, by ${queried.join(", ") || "/etc/hosts"}` }];
  const what = result === "node" ? "a node, " : service?.isVip ? "a service, " : "";
  const by = result === "node" ? `; ${name} itself does not know this name` : `, by ${queried.join(", ")}`;
  return [{ ...hop, Step: "name", Text: `${to} is ${what}${addresses.join(", ")}${by}` }];
}

/** Explains why the source couldn't resolve a name. */
export function explainUnresolved(
  origin: TraceOrigin,
  to: string,
  { lookup, networks, denial }: TraceTarget,
  owner: NameOwner | undefined,
): TraceFailure {
  const { result, queried, upstream } = lookup;
  const { name, node } = origin;
  if (result === "other family")
    return {
      cause: "unknown-name",
      verdict: `${to} has no IPv6 address for ${name}.`,
      advice: "Leave out -6, or create the network with --ipv6.",
    };
  if (!origin.isHost && networks.every((network) => network === "none"))
    return {
      cause: "no-shared-network",
      verdict: `${name} is on no network, so it knows no names.`,
      advice: "Start it anew with --network.",
    };
  if (upstream === undefined && result === "silent" && !(origin.isHost && owner))
    return queried.length === 0
      ? {
          cause: "dead-name-server",
          verdict: `The /etc/resolv.conf of ${name} has no name server.`,
          advice: "Add one.",
        }
      : {
          cause: "dead-name-server",
          verdict: `${name} gets no answer from its name server ${queried.join(" or ")}.`,
          advice: `\`weft trace ${name} ${queried[0]?.includes(":") ? `[${queried[0]}]` : queried[0]}:53/udp\` says why.`,
        };
  if (owner !== undefined) return notShared(origin, to, networks, owner, upstream !== undefined);
  // A single-label name is unlikely to be external.
  if (denial !== undefined && to.includes("."))
    return {
      cause: "policy",
      verdict: `${name} may not look up ${to}: ${denial.reason}.`,
      advice: denial.advice.join("\n"),
    };
  if (result === "none" || upstream?.length === 0)
    return {
      cause: "unknown-name",
      verdict: `No container or service is called ${to}, and the name servers of ${name} do not know it either.`,
      advice:
        "A container has its name only while it runs. See `weft ps -a --all-nodes` and `weft service ls`.",
    };
  const [server = ""] = upstream ?? queried;
  return {
    cause: "dead-name-server",
    verdict: upstream
      ? `No container or service is called ${to}, and weft's resolver gets no answer about it from ${upstream.join(" or ")}.`
      : `The name server ${queried.join(" or ")} fails to look up ${to}.`,
    advice: `If it is a name of the outside, \`weft trace ${upstream ? node : name} ${server.includes(":") ? `[${server}]` : server}:53/udp\` says whether that server can be reached.`,
  };
}

/** Networks that have no DNS service discovery. */
const withoutDns = ["bridge", "ingress"];

function notShared(
  { name, node, isHost, isTask }: TraceOrigin,
  to: string,
  own: readonly string[],
  { text, networks }: NameOwner,
  hasResolver: boolean,
): TraceFailure {
  const cause = "no-shared-network";
  const theirs = networks.map((network) => network.name);
  if (isHost)
    return {
      cause,
      verdict: `Only containers know the name of ${text}, and ${name} is a host.`,
      advice: "Use a published port, or start from a container on its network.",
    };
  const mode = theirs.find((network) => network === "host" || network === "none");
  if (mode !== undefined)
    return {
      cause,
      verdict: `The ${text} runs with --network ${mode}, so no other container knows its name.`,
      advice: mode === "host" ? "Use the address of its node." : `Start it anew on a network of ${name}.`,
    };
  const shared = networks.find(
    (network) => network.isReachable && own.includes(network.name) && !withoutDns.includes(network.name),
  );
  if (shared !== undefined && !hasResolver)
    return {
      cause: "unknown-name",
      verdict: `${name} shares network ${shared.name} with ${text}, but does not ask weft's resolver.`,
      advice: "Its /etc/resolv.conf has to name 127.0.0.11. Give it other servers by --dns.",
    };
  if (shared !== undefined)
    return {
      cause: "unknown-name",
      verdict: `${name} shares network ${shared.name} with ${text}, but ${node} knows no address of ${to} there.`,
      advice: "See whether it runs and is healthy. `weft status` says whether the nodes hear each other.",
    };
  const list = (names: readonly string[]) =>
    names.length === 0 ? "no network" : `network ${names.join(", ")}`;
  const open = networks.find((network) => network.isReachable && !withoutDns.includes(network.name))?.name;
  const connect = isTask
    ? `weft service update --network-add ${open} ${name.split(".")[0]}`
    : `weft network connect ${open} ${name}`;
  return {
    cause,
    verdict: `${name} is on ${list(own)}, and ${text} is on ${list(theirs)}. They share no network with names.`,
    advice: open
      ? `Connect them, as by \`${connect}\`.`
      : "Create a network with `weft network create -d overlay NAME`, or on one host without -d, and connect both to it.",
  };
}
