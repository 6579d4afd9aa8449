/** The properties of a Docker bridge network that affect its firewall rules. */
export interface DockerBridge {
  readonly bridge: string;
  readonly internal?: boolean;
}

/**
 * Returns `nft -f` input that mimics the forward rules of Docker 29's nftables backend, which Debian doesn't
 * ship. The base chain has an accept policy, and two verdict maps dispatch each bridge's inbound and outbound
 * traffic to its isolation chains.
 */
export function docker29Rules(bridges: readonly DockerBridge[]): string {
  const jumps = (side: string) =>
    bridges.map(({ bridge }) => `"${bridge}" : jump ${side}-${bridge}`).join(", ");
  return `table ip docker-bridges {
    ${bridges.map(chainsOf).join("\n")}
    map to-bridge { type ifname : verdict; elements = { ${jumps("to")} }; }
    map from-bridge { type ifname : verdict; elements = { ${jumps("from")} }; }
    chain filter-FORWARD {
      type filter hook forward priority filter; policy accept;
      oifname vmap @to-bridge; iifname vmap @from-bridge;
    }
  }\n`;
}

function chainsOf({ bridge, internal = false }: DockerBridge): string {
  const replies = "ct state established,related accept";
  const out = internal ? `oifname != "${bridge}" drop` : "accept";
  return `chain to-${bridge} { ${replies}; iifname "${bridge}" accept; drop; }
    chain from-${bridge} { ${replies}; ${out}; }`;
}
