import type { Flow, FlowEnd } from "../../api/index.ts";
import { type JudgedEnd, type Judgement, serviceOf } from "../../cnm/index.ts";
import type { Id } from "../../core/index.ts";
import { directions, portOf, rulingText } from "../../policy/index.ts";

/** Returns the name of a node. Without an id, it is this host. */
export type HostnameOf = (node?: Id) => string;

/** The numbers of ICMP and ICMPv6 in an IP header. */
const icmpNumbers = [1, 58];

/** Returns the description of a flow without its figures. */
export function flowView(
  { client, server, port, verdict, decision }: Judgement,
  protocol: number,
  hostnameOf: HostnameOf,
): Omit<Flow, "Time" | "Count"> {
  const called = portOf(protocol, port);
  const deciding = directions.filter(
    (one) => decision[one].ruling === (verdict === "allowed" ? "allowed" : "denied"),
  );
  const policies = deciding
    .map((one) => decision[one])
    .flatMap((ruling) =>
      ruling.ruling === "allowed" ? ruling.policy : ruling.ruling === "denied" ? ruling.policies : [],
    );
  return {
    Type: "flow",
    Node: hostnameOf(),
    From: endView(client, hostnameOf),
    To: endView(server, hostnameOf),
    Protocol: called?.protocol ?? (icmpNumbers.includes(protocol) ? "icmp" : String(protocol)),
    ...(called && { Port: port }),
    Verdict: verdict,
    Policies: [...new Set(policies)].slice(0, 20),
    Reason: deciding
      .map((one) => rulingText(one, decision[one]))
      .join("; ")
      .slice(0, 1000),
  };
}

/** Returns the description of a flow's end. */
export function endView(end: JudgedEnd, hostnameOf: HostnameOf): FlowEnd {
  const { address: Address } = end;
  if (end.kind === "host") return { Kind: "node", Name: hostnameOf(end.node), Address };
  if (end.kind === "external") return { Kind: "external", Name: end.names[0] ?? Address, Address };
  const Service = serviceOf(end.member);
  return {
    Kind: "container",
    Name: end.member.name,
    Address,
    ...(Service !== undefined && { Service }),
    Network: end.network.name,
  };
}
