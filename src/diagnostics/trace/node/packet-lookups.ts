// After a probe fails, each namespace asks the kernel what it does with the packets that it saw last or should
// have sent next. The verdict decides later which of these results matter.

import { compact, familyOf, type IpAddress, icmpNumbers, protocolNumbers } from "../../../core/index.ts";
import { ipsecReqid, unlessErrno } from "../../../linux/kernel/index.ts";
import {
  NETLINK_XFRM,
  NetlinkSocket,
  type PacketFlow,
  rtnetlink,
  xfrm,
} from "../../../linux/kernel/netlink/index.ts";
import { type AddressOwner, limits, type PacketLookup, type TraceEvent } from "../protocol/evidence.ts";
import type { ProbeRound } from "../protocol/rpcs.ts";
import { optionsText, routeFinder } from "./packet-route.ts";

/** A namespace's view of a failed round. */
interface LookupInput {
  readonly round: ProbeRound;
  /** Indexes of the probes to look up. */
  readonly probes: readonly number[];
  readonly traceEvents: readonly TraceEvent[];
  readonly links: readonly rtnetlink.Link[];
  readonly owners: readonly AddressOwner[];
  /** This node's tunnel endpoint. */
  readonly vtep: IpAddress | undefined;
}

type Packet = Omit<PacketFlow, "protocol" | "iif"> & Pick<TraceEvent, "direction" | "layer" | "in">;

/** Looks up the route and IPsec policy for each probe, reply and tunnel packet. Throws KernelError. */
export function lookUpPackets(netns: string, socket: NetlinkSocket, input: LookupInput): PacketLookup[] {
  const { round, probes, links } = input;
  const findRoute = routeFinder(socket, links);
  const policies = ipsecPolicies(netns);
  const lookUp = (probe: number, packet: Packet): PacketLookup => {
    const { direction, layer, destination } = packet;
    const protocol = layer === "tunnel" ? "udp" : round.protocol;
    const usual = rtnetlink.routeTo(socket, destination);
    const flow = {
      ...packet,
      source: packet.source ?? usual?.preferredSource,
      protocol: protocol === "icmp" ? icmpNumbers[familyOf(destination)] : protocolNumbers[protocol],
      iif: links.find(({ name }) => name === packet.in),
    };
    const checks = flow.iif === undefined ? ["out"] : usual?.type === "local" ? ["in"] : ["fwd", "out"];
    const [ipsec] = checks.flatMap(
      (check) =>
        describePolicy(policies.find((one) => one.direction === check && xfrm.selects(one, flow))) ?? [],
    );
    return compact({ probe, direction, layer, destination, ...findRoute(flow), ipsec });
  };
  return probes
    .flatMap((probe) => packetsOf(input, probe).map((packet) => lookUp(probe, packet)))
    .slice(0, 4 * limits.probes);
}

/** Returns a probe's packets as they were, or would have been, when the namespace routed them. */
function packetsOf(
  { round, traceEvents, links, owners, vtep }: LookupInput,
  probe: number,
): readonly Packet[] {
  const sent = round.probes[probe];
  if (sent === undefined) return [];
  const events = traceEvents.filter((one) => one.probe === probe);
  const packets = new Map<string, Packet>();
  const put = (packet: Packet) => packets.set(`${packet.direction} ${packet.layer}`, packet);
  put({
    direction: "forward",
    layer: "inner",
    destination: sent.address,
    sourcePort: sent.tag,
    destinationPort: round.port,
  });
  for (const { direction, layer, hook, out, mac, mark, ...event } of events) {
    if (direction === "forward" && layer === "inner" && hook === "input")
      put({
        ...{ direction: "return", layer, source: event.destination, destination: event.source },
        ...{ sourcePort: event.destinationPort, destinationPort: event.sourcePort },
      });
    const tunnel = links.find(({ name }) => name === out)?.kind;
    const destination = mac && owners.find((owner) => owner.mac === mac)?.vtep;
    if (tunnel?.kind === "vxlan" && destination)
      put({ direction, layer: "tunnel", source: vtep, destination, destinationPort: tunnel.port, mark });
  }
  // What was observed replaces what was expected.
  for (const event of events)
    if (event.level === "ip" && (event.hook === "prerouting" || event.hook === "output")) put(event);
  return [...packets.values()];
}

function ipsecPolicies(netns: string): readonly xfrm.AnyPolicy[] {
  const list = () => {
    using socket = NetlinkSocket.openAt(netns, NETLINK_XFRM);
    return xfrm.listAllPolicies(socket);
  };
  return unlessErrno(["EPROTONOSUPPORT"], list) ?? []; // the kernel may have no IPsec
}

function describePolicy(policy: xfrm.AnyPolicy | undefined): PacketLookup["ipsec"] {
  if (policy === undefined || policy.effect === "allow" || policy.reqid === ipsecReqid) return undefined;
  const {
    source: src,
    destination: dst,
    protocol: proto,
    sourcePort: sport,
    port: dport,
    direction: dir,
  } = policy;
  return { effect: policy.effect, text: optionsText({ src, dst, proto, sport, dport, dir }) };
}
