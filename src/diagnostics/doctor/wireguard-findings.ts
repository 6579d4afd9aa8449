import { checkOf, type Finding } from "../../api/index.ts";
import type { PeerStatus } from "../../cluster/index.ts";
import type { Prefix } from "../../core/index.ts";
import { formatSocketAddress } from "../../network/ports/index.ts";
import { openLinkAdvice } from "../probes/losses.ts";

const check = checkOf("cluster-wireguard");

/** Reports WireGuard connectivity to each peer. `isManager` refers to the local node. */
export function wireguardFindings(peers: readonly PeerStatus[], isManager = false): readonly Finding[] {
  const reached = peers.filter(({ isUp }) => isUp);
  const relayed = reached.flatMap(({ node, relay }) =>
    relay ? `${node.hostname} via relay ${relay.hostname}` : [],
  );
  const isIsolated =
    peers.length > 0 && peers.every(({ isUp, activeEndpoint }) => !isUp && activeEndpoint === undefined);
  const Found = `connected peers: ${[`${reached.length - relayed.length} direct`, ...relayed].join(", ")}`;
  return [
    ...(reached.length === 0 ? [] : [{ ...check, Level: "ok", Found, Advice: "" } as const]),
    ...(isManager ? reached.flatMap(relayedManager) : []),
    ...peers.filter(({ isUp }) => !isUp).map(unreachable),
    ...(isIsolated && !isManager ? [maybeRemoved] : []),
  ];
}

/** Peers reject a removed node's key, so managers behind NAT can't notify it of its removal. */
const maybeRemoved: Finding = {
  ...check,
  Level: "note",
  Found: "no peers are responding, so this node may have been removed from the cluster",
  Advice: "run weft node ls on a manager. If this node is not listed, run weft cluster leave --force here",
};

/** Returns the finding for a host subnet that overlaps the cluster's WireGuard subnet. */
export function hiddenSubnetFinding(subnet: Prefix): Finding {
  return {
    ...check,
    Level: "problem",
    Found: `host subnet ${subnet} overlaps the WireGuard subnet, so weft drops traffic for these addresses outside the tunnel`,
    Advice: "move that LAN or VPN to a different subnet",
  };
}

function relayedManager({ node, relay }: PeerStatus): readonly Finding[] {
  if (node.role !== "manager" || relay?.role !== "manager") return [];
  return [
    {
      ...check,
      Level: "warning",
      Found: `manager ${node.hostname} is reachable only via ${relay.hostname}, so the cluster may lose quorum if ${relay.hostname} fails`,
      Advice:
        "forward the WireGuard port to one of the two managers, or relay through a worker that both can reach: weft node update --relay NODE",
    },
  ];
}

function unreachable({ node, activeEndpoint, endpoints }: PeerStatus): Finding {
  const { hostname } = node;
  if (activeEndpoint !== undefined)
    return {
      ...check,
      Level: "warning",
      Found: `WireGuard on ${hostname} is responding, but no probes are arriving from its weft daemon`,
      Advice: `check that weft is running on that node, and ${openLinkAdvice}`,
    };
  const tried = endpoints.map(({ address, port }) => formatSocketAddress(address, port)).join(" or ");
  return {
    ...check,
    Level: "warning",
    Found: `no traffic received from ${hostname}${tried && ` at ${tried}`}, either directly or via a relay`,
    Advice: `check that ${hostname} is up. The WireGuard UDP port must be reachable on one of the two nodes or on a relay. Open it in the firewall, or forward it on the router`,
  };
}
