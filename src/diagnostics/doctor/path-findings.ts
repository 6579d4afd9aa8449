import { defineFindings, type Finding } from "../../api/index.ts";
import type { NodePath } from "../../cluster/index.ts";

const finding = defineFindings({
  "path-mtu/unknown": () => [
    "note",
    "cannot measure the path MTU because a firewall drops large ICMP echo requests",
    "allow large ICMP echo requests between all nodes. Until then, weft uses the interface MTU",
  ],
  "path-mtu/low": (a: { mtu: number; linkMtu: number }) => [
    "warning",
    `packets larger than ${a.mtu} bytes are dropped, although the local interface MTU is ${a.linkMtu}`,
    `overlay networks lower their MTU automatically (within IPv6 limits), but other applications may hang. Set the interface or route MTU to ${a.mtu}, or allow ICMP errors from routers`,
  ],
});

/** Reports paths to other nodes that drop large packets, or whose MTU can't be measured. */
export function pathFindings(paths: readonly NodePath[]): readonly Finding[] {
  const sizes = new Set(paths.map(({ result }) => result?.mtu));
  return [...sizes].flatMap((mtu) => {
    const same = paths.filter(({ result, linkMtu }) => result && result.mtu === mtu && mtu !== linkMtu);
    const [path] = same;
    if (path === undefined) return [];
    const nodes = same.map(({ node }) => node.hostname).join(", ");
    return mtu === undefined
      ? finding("path-mtu/unknown", nodes)
      : finding("path-mtu/low", nodes, { mtu, linkMtu: path.linkMtu });
  });
}
