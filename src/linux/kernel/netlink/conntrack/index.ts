/**
 * Netlink client for conntrack: lists, adds and deletes flows, filtering in the kernel where possible.
 * Message layouts follow include/uapi/linux/netfilter/nfnetlink_conntrack.h.
 *
 * @module
 */

export {
  decodeFlow,
  type Flow,
  type FlowTuple,
  halfClosedSeconds,
  IPS_ASSURED,
  IPS_SEEN_REPLY,
  TCP_CONNTRACK_CLOSE,
  TCP_CONNTRACK_CLOSE_WAIT,
  TCP_CONNTRACK_ESTABLISHED,
  TCP_CONNTRACK_FIN_WAIT,
} from "./flow.ts";
export { type FlowFilter, type FlowHints, matchesFlow } from "./flow-filter.ts";
export {
  addFlows,
  countFlows,
  deleteFlow,
  deleteFlows,
  type FlowSelection,
  type FlowUpdate,
  listFlows,
  listFlowsAsync,
  type MaskedBits,
  selectFlows,
  type UntrackedFlow,
  updateFlows,
} from "./flows.ts";
