import { familyOf } from "../../../core/index.ts";
import { isKernelError } from "../../kernel-error.ts";
import { attribute, attributes } from "../attributes.ts";
import {
  type NetlinkMessage,
  type NetlinkRequest,
  NLM_F_CREATE,
  NLM_F_EXCL,
  splitNfgenmsg,
  withNfgenmsg,
} from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";
import { u32be } from "../wire.ts";
import {
  decodeFlow,
  type Flow,
  familyNumber,
  flowAttributes,
  IPCTNL_MSG_CT_DELETE,
  IPCTNL_MSG_CT_GET_STATS,
  IPCTNL_MSG_CT_NEW,
  messageType,
  TCP_CONNTRACK_ESTABLISHED,
  tupleToWire,
} from "./flow.ts";
import { type FlowFilter, type FlowHints, flowDump, matchesFlow, mayBeWanted } from "./flow-filter.ts";

/** Maximum number of requests per datagram. The socket's receive buffer can hold the errors of all of them. */
const requestsAtOnce = 1000;

/** Returns the flows of the socket's namespace that match the filter. Throws KernelError. */
export function listFlows(socket: NetlinkSocket, filter: FlowFilter = {}): Flow[] {
  return socket.dump(flowDump(filter), matching(filter));
}

/**
 * Like {@link listFlows}, but on another thread. The kernel searches the flows of all namespaces, which takes 10 ms
 * with its default settings. With `hints`, most flows that match no hint are skipped without decoding, but a few may
 * remain in the result.
 */
export function listFlowsSlowly(
  socket: NetlinkSocket,
  filter: FlowFilter,
  hints?: FlowHints,
): Promise<Flow[]> {
  const matches = matching(filter);
  if (hints === undefined) return socket.dumpSlow(flowDump(filter), matches);
  const mayBe = mayBeWanted(hints);
  return socket.dumpSlow(flowDump(filter), (message) =>
    mayBe(message.payload) ? matches(message) : undefined,
  );
}

/** A random sample of at most `max` flows, or at least all flows that match the hints. */
export type FlowSelection = { readonly max: number } | FlowHints;

/** Reads part of a table that may be huge. The socket cannot be reused. Rejects with KernelError. */
export async function selectFlows(socket: NetlinkSocket, selection: FlowSelection): Promise<Flow[]> {
  const count = countFlows(socket);
  if (count === 0) return [];
  if (!("max" in selection)) return listFlowsSlowly(socket, {}, selection);
  if (count !== undefined && count <= selection.max) return listFlowsSlowly(socket, {});
  const flows = socket.beginDump(flowDump({}), decodeFlow, selection.max);
  return flows.filter((flow) => flow !== undefined).slice(0, selection.max);
}

function matching(filter: FlowFilter): (message: NetlinkMessage) => Flow | undefined {
  return (message) => {
    const flow = decodeFlow(message);
    return flow !== undefined && matchesFlow(filter, flow) ? flow : undefined;
  };
}

/** CTA_STATS_GLOBAL_*. */
const statistics = attributes({ entries: attribute(1, u32be) });

/**
 * Returns the number of flows in the socket's namespace. The call is cheap, because the kernel keeps this count.
 * Returns undefined when the kernel does not report it. Throws KernelError.
 */
export function countFlows(socket: NetlinkSocket): number | undefined {
  const request: NetlinkRequest = {
    type: messageType(IPCTNL_MSG_CT_GET_STATS),
    flags: 0,
    call: "IPCTNL_MSG_CT_GET_STATS",
    object: "flows",
    body: withNfgenmsg(familyNumber(undefined), 0, statistics, {}),
  };
  return socket.get(request, (message) => statistics.read(splitNfgenmsg(message).attributes).entries, []);
}

/**
 * Builds the request that deletes exactly this flow. Fails with ENOENT when the flow has ended, even if a new flow with
 * another id has the same addresses and ports.
 *
 * The id is a hash of the original tuple and of the entry's place in memory (nf_ct_get_id in net/netfilter/nf_conntrack_core.c). A
 * client that uses a port again often gets the same id, although NAT leads it elsewhere. So the request names the reply tuple.
 */
export function deleteFlow({ id, original, reply, zone }: Flow): NetlinkRequest {
  const { source, destination, protocol } = original;
  return {
    type: messageType(IPCTNL_MSG_CT_DELETE),
    flags: 0,
    call: "IPCTNL_MSG_CT_DELETE",
    object: `flow ${source} ${destination} protocol ${protocol}`,
    body: withNfgenmsg(familyNumber(familyOf(source)), 0, flowAttributes, {
      reply: tupleToWire(reply),
      id,
      zone,
    }),
  };
}

/** Deletes the flows. Returns the number of flows that still existed. Throws KernelError. */
export function deleteFlows(socket: NetlinkSocket, flows: readonly Flow[]): number {
  let deleted = 0;
  for (let at = 0; at < flows.length; at += requestsAtOnce) {
    for (const outcome of socket.request(flows.slice(at, at + requestsAtOnce).map(deleteFlow))) {
      if (outcome === undefined) deleted++;
      else if (!isKernelError(outcome, "ENOENT")) throw outcome;
    }
  }
  return deleted;
}

/** An open TCP connection that conntrack has not seen. `zone` holds for both directions. */
export type UnseenFlow = Pick<Flow, "original" | "zone">;

/** IPS_SEEN_REPLY, IPS_ASSURED and IPS_CONFIRMED. */
const openStatus = 0x2 | 0x4 | 0x8;
/** IP_CT_TCP_FLAG_BE_LIBERAL with its mask. Conntrack knows neither the connection's sequence numbers nor its windows. */
const liberal = 0x0808;
/** The default of nf_conntrack_tcp_timeout_established. */
const establishedSeconds = 432_000;

function addFlow({ original, zone }: UnseenFlow): NetlinkRequest {
  const { source, destination, protocol, sourcePort, destinationPort } = original;
  const reply = {
    source: destination,
    destination: source,
    protocol,
    sourcePort: destinationPort,
    destinationPort: sourcePort,
  };
  return {
    type: messageType(IPCTNL_MSG_CT_NEW),
    flags: NLM_F_CREATE | NLM_F_EXCL,
    call: "IPCTNL_MSG_CT_NEW",
    object: `flow from ${source} to ${destination}`,
    body: withNfgenmsg(familyNumber(familyOf(source)), 0, flowAttributes, {
      original: tupleToWire(original),
      reply: tupleToWire(reply),
      status: openStatus,
      protocolInfo: {
        tcp: { state: TCP_CONNTRACK_ESTABLISHED, originalFlags: liberal, replyFlags: liberal },
      },
      timeout: establishedSeconds,
      zone,
    }),
  };
}

/** Tells conntrack of open connections. A flow that it knows stays as it is, whichever end it takes for the client. Throws KernelError. */
export function addFlows(socket: NetlinkSocket, flows: readonly UnseenFlow[]): void {
  for (let at = 0; at < flows.length; at += requestsAtOnce)
    for (const outcome of socket.request(flows.slice(at, at + requestsAtOnce).map(addFlow)))
      if (outcome !== undefined && !isKernelError(outcome, "EEXIST")) throw outcome;
}
