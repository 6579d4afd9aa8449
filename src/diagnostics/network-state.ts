import type { BundleSources } from "../api/index.ts";
import {
  NETLINK_NETFILTER,
  NETLINK_ROUTE,
  NetlinkSocket,
  nftables,
  rtnetlink,
} from "../linux/kernel/netlink/index.ts";

/** Returns the support bundle's sources for the kernel state of the namespace at `netns`. */
export function networkState(netns: string): BundleSources {
  const dump = (protocol: number, list: (socket: NetlinkSocket) => unknown) => () => {
    using socket = NetlinkSocket.openAt(netns, protocol);
    return list(socket);
  };
  return {
    links: dump(NETLINK_ROUTE, rtnetlink.listLinks),
    addresses: dump(NETLINK_ROUTE, rtnetlink.listAddresses),
    routes: dump(NETLINK_ROUTE, rtnetlink.listSiteRoutes),
    "routing-rules": dump(NETLINK_ROUTE, rtnetlink.listRules),
    "firewall-chains": dump(NETLINK_NETFILTER, nftables.listAllChains),
    "firewall-rules": dump(NETLINK_NETFILTER, firewallRules),
  };
}

/** Comments are free text. iptables stores them as expressions, so they can appear anywhere in a rule. */
const comments = / ?comment "(\\.|[^"\\])*"/g;

function firewallRules(socket: NetlinkSocket) {
  return nftables.listTables(socket).flatMap((table) => {
    const sets = nftables.listSets(socket, table);
    const elementsOf = (name: string) =>
      sets.filter(({ set }) => set === name).flatMap((set) => nftables.listElements(socket, set, set.type));
    return nftables
      .listRules(socket, table)
      .map((rule) => ({ ...rule, rule: nftables.ruleText(rule, elementsOf, String).replace(comments, "") }));
  });
}
