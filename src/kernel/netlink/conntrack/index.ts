/**
 * Connection tracking by netlink: lists the flows that the kernel tracks and adds and deletes single flows. The kernel filters
 * the list as far as it can. Message layouts are those of include/uapi/linux/netfilter/nfnetlink_conntrack.h.
 *
 * @module
 */

export { decodeFlow, type Flow, TCP_CONNTRACK_ESTABLISHED } from "./flow.ts";
export { type FlowFilter, type FlowHints, matchesFlow } from "./flow-filter.ts";
export {
  addFlows,
  countFlows,
  deleteFlow,
  deleteFlows,
  type FlowSelection,
  listFlows,
  listFlowsSlowly,
  selectFlows,
  type UnseenFlow,
} from "./flows.ts";
