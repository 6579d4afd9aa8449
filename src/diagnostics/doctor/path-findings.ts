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
    Found: "a firewall drops large ICMP echo requests, so weft cannot find the largest packets that arrive",
    Advice: "let them through between all nodes: until then, weft relies on the MTU of the nodes' links",
  };
}

function lowMtu(nodes: string, mtu: number, linkMtu: number): Finding {
  return {
    ...checkOf("path-mtu", nodes),
    Level: "warning",
    Found: `packets of more than ${mtu} bytes are lost, although this host's link allows ${linkMtu}`,
    Advice: `overlay networks use smaller packets, as far as their IPv6 allows. Other programs may hang: give the link, or the route, an MTU of ${mtu}, or let the ICMP errors of routers through`,
  };
}
