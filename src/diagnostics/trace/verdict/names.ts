import type { TraceHop } from "../../../api/index.ts";
import type { TraceTarget } from "../rpcs.ts";
import type { TraceFailure } from "./trace-context.ts";

/** The container or service that owns the unresolved name. */
export interface NameOwner {
  /** Display text, such as `container db on node2` or `service db`. */
  readonly text: string;
  readonly networks: readonly { readonly name: string; readonly isReachable: boolean }[];
}

/** The container or host that a trace starts from. */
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
    return [{ ...hop, Step: "lost", Text: `cannot resolve ${to} via ${queried.join(", ") || "/etc/hosts"}` }];
  const what = result === "node" ? "a node, " : service?.isVip ? "a service, " : "";
  const by =
    result === "node" ? `; ${name} itself cannot resolve this name` : `, resolved by ${queried.join(", ")}`;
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
      verdict: `${name} cannot resolve ${to} to an IPv6 address.`,
      advice: "Omit -6, or create the network with --ipv6.",
    };
  if (!origin.isHost && networks.every((network) => network === "none"))
    return {
      cause: "no-shared-network",
      verdict: `${name} is not connected to a network, so it cannot resolve names.`,
      advice: "Recreate the container with --network.",
    };
  if (upstream === undefined && result === "silent" && !(origin.isHost && owner))
    return queried.length === 0
      ? {
          cause: "dns-server-unreachable",
          verdict: `${name} has no DNS servers in /etc/resolv.conf.`,
          advice: "Add a nameserver entry.",
        }
      : {
          cause: "dns-server-unreachable",
          verdict: `${name} received no response from DNS server ${queried.join(" or ")}.`,
          advice: `Run \`weft trace ${name} ${queried[0]?.includes(":") ? `[${queried[0]}]` : queried[0]}:53/udp\` to find out why.`,
        };
  if (owner !== undefined) return notShared(origin, to, networks, owner, upstream !== undefined);
  // A single-label name is unlikely to be external.
  if (denial !== undefined && to.includes("."))
    return {
      cause: "policy",
      verdict: `${name} is not allowed to resolve ${to}: ${denial.reason}.`,
      advice: denial.advice.join("\n"),
    };
  if (result === "none" || upstream?.length === 0)
    return {
      cause: "unknown-name",
      verdict: `No container or service is named ${to}, and the DNS servers for ${name} cannot resolve it either.`,
      advice:
        "Container names resolve only while the container is running. Check `weft ps -a --all-nodes` and `weft service ls`.",
    };
  const [server = ""] = upstream ?? queried;
  return {
    cause: "dns-server-unreachable",
    verdict: upstream
      ? `No container or service is named ${to}, and upstream DNS server ${upstream.join(" or ")} did not answer the query.`
      : `DNS server ${queried.join(" or ")} failed to resolve ${to}.`,
    advice: `If this is an external name, run \`weft trace ${upstream ? node : name} ${server.includes(":") ? `[${server}]` : server}:53/udp\` to check that the DNS server is reachable.`,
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
      verdict: `${name} is a host, and only containers can resolve ${text} by name.`,
      advice: "Use a published port, or trace from a container on the same network.",
    };
  const mode = theirs.find((network) => network === "host" || network === "none");
  if (mode !== undefined)
    return {
      cause,
      verdict: `The ${text} runs with --network ${mode}, so other containers cannot resolve its name.`,
      advice:
        mode === "host" ? "Use the address of its node." : `Recreate it on the same network as ${name}.`,
    };
  const shared = networks.find(
    (network) => network.isReachable && own.includes(network.name) && !withoutDns.includes(network.name),
  );
  if (shared !== undefined && !hasResolver)
    return {
      cause: "unknown-name",
      verdict: `${name} shares network ${shared.name} with ${text}, but does not use the embedded DNS server.`,
      advice: "The container's /etc/resolv.conf must list 127.0.0.11. Use --dns to add other servers.",
    };
  if (shared !== undefined)
    return {
      cause: "unknown-name",
      verdict: `${name} shares network ${shared.name} with ${text}, but ${node} has no DNS record for ${to} on that network.`,
      advice: "Check that the target is running and healthy. Run `weft status` to check node connectivity.",
    };
  const list = (names: readonly string[]) =>
    names.length === 0 ? "no network" : `network ${names.join(", ")}`;
  const open = networks.find((network) => network.isReachable && !withoutDns.includes(network.name))?.name;
  const connect = isTask
    ? `weft service update --network-add ${open} ${name.split(".")[0]}`
    : `weft network connect ${open} ${name}`;
  return {
    cause,
    verdict: `${name} is on ${list(own)}, and ${text} is on ${list(theirs)}. They do not share a network with DNS service discovery.`,
    advice: open
      ? `To connect them, run \`${connect}\`.`
      : "Create a network with `weft network create -d overlay NAME` (omit -d overlay on a single host), and connect both to it.",
  };
}
