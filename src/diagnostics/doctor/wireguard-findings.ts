import { checkOf, type Finding } from "../../api/index.ts";
import type { PeerStatus } from "../../cluster/index.ts";
import type { Prefix } from "../../core/index.ts";
import { wireguardLink } from "../../linux/kernel/index.ts";
import { formatSocketAddress } from "../../network/ports/index.ts";

const check = checkOf("cluster-wireguard");

/** Advice for when a firewall drops packets after WireGuard has decrypted them. */
export const openLinkAdvice = `let the firewalls of both nodes accept all that comes from the link ${wireguardLink}, for example by ufw allow in on ${wireguardLink}`;

/** Reports WireGuard connectivity to each peer. `isManager` refers to the local node. */
export function wireguardFindings(peers: readonly PeerStatus[], isManager = false): readonly Finding[] {
  const reached = peers.filter(({ isUp }) => isUp);
  const relayed = reached.flatMap(({ node, relay }) =>
    relay ? `${node.hostname} by the relay ${relay.hostname}` : [],
  );
  const isIsolated =
    peers.length > 0 && peers.every(({ isUp, activeEndpoint }) => !isUp && activeEndpoint === undefined);
  const Found = `this node reaches ${[`${reached.length - relayed.length} directly`, ...relayed].join(", ")}`;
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
  Found: "no other node answers, so this one may have been removed",
  Advice: "if weft node ls on a manager lacks it, run weft cluster leave --force here",
};

/** Returns the finding for a host subnet that overlaps the cluster's WireGuard subnet. */
export function hiddenSubnetFinding(subnet: Prefix): Finding {
  return {
    ...check,
    Level: "problem",
    Found: `this host's subnet ${subnet} overlaps that of WireGuard, and weft drops packets with such addresses outside the tunnel`,
    Advice: "give that LAN or VPN another subnet",
  };
}

function relayedManager({ node, relay }: PeerStatus): readonly Finding[] {
  if (node.role !== "manager" || relay?.role !== "manager") return [];
  return [
    {
      ...check,
      Level: "warning",
      Found: `this manager reaches the manager ${node.hostname} only by ${relay.hostname}, so the quorum may end with ${relay.hostname}`,
      Advice:
        "forward WireGuard's port to one of the two, or mark a worker that both reach: weft node update --relay NODE",
    },
  ];
}

function unreachable({ node, activeEndpoint, endpoints }: PeerStatus): Finding {
  const { hostname } = node;
  if (activeEndpoint !== undefined)
    return {
      ...check,
      Level: "warning",
      Found: `the kernel of ${hostname} answers, but its daemon's probes do not arrive`,
      Advice: `see whether weft runs there, and ${openLinkAdvice}`,
    };
  const tried = endpoints.map(({ address, port }) => formatSocketAddress(address, port)).join(" or ");
  return {
    ...check,
    Level: "warning",
    Found: `nothing arrives from ${hostname}${tried && ` at ${tried}`}, neither directly nor by a relay`,
    Advice: `see whether ${hostname} runs. One of both nodes, or a relay, has to accept WireGuard's UDP port from the other ones: open it in the firewalls, or forward it in the router`,
  };
}
