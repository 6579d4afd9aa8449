import { checkOf, type Finding } from "../../api/index.ts";
import type { NodePath } from "../../cluster/index.ts";

/** Reports paths to other nodes that drop large packets, or whose MTU can't be measured. */
export function pathFindings(paths: readonly NodePath[]): readonly Finding[] {
  const sizes = new Set(paths.map(({ result }) => result?.mtu));
  return [...sizes].flatMap((mtu) => {
    const same = paths.filter(({ result, linkMtu }) => result && result.mtu === mtu && mtu !== linkMtu);
    const [path] = same;
    if (path === undefined) return [];
    const nodes = same.map(({ node }) => node.hostname).join(", ");
    return mtu === undefined ? unknownMtu(nodes) : lowMtu(nodes, mtu, path.linkMtu);
  });
}

function unknownMtu(nodes: string): Finding {
  return {
    ...checkOf("path-mtu", nodes),
    Level: "note",
    Found: "cannot measure the path MTU because a firewall drops large ICMP echo requests",
    Advice: "allow large ICMP echo requests between all nodes. Until then, weft uses the interface MTU",
  };
}

function lowMtu(nodes: string, mtu: number, linkMtu: number): Finding {
  return {
    ...checkOf("path-mtu", nodes),
    Level: "warning",
    Found: `packets larger than ${mtu} bytes are dropped, although the local interface MTU is ${linkMtu}`,
    Advice: `overlay networks lower their MTU automatically (within IPv6 limits), but other applications may hang. Set the interface or route MTU to ${mtu}, or allow ICMP errors from routers`,
  };
}
