/** A bridge network of Docker's, as far as its rules depend on it. */
export interface DockerBridge {
  readonly bridge: string;
  readonly internal?: boolean;
}

/**
 * For nft -f: the forward rules of Docker 29 with its nftables backend, which Debian does not have. The base chain accepts by
 * its policy. Two maps lead packets to and from each bridge to chains that isolate it.
 */
export function docker29Rules(bridges: readonly DockerBridge[]): string {
  const jumps = (way: string) =>
    bridges.map(({ bridge }) => `"${bridge}" : jump ${way}-${bridge}`).join(", ");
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
  const answers = "ct state established,related accept";
  const out = internal ? `oifname != "${bridge}" drop` : "accept";
  return `chain to-${bridge} { ${answers}; iifname "${bridge}" accept; drop; }
    chain from-${bridge} { ${answers}; ${out}; }`;
}
