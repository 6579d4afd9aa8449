import { firewallOf } from "../../../linux/facts/index.ts";
import { type NetlinkSocket, nftables } from "../../../linux/kernel/netlink/index.ts";
import type { RuleMatch } from "../protocol/evidence.ts";

/** Identifies the software behind a drop. `rule` is undefined for a chain policy. Throws KernelError. */
export function ownerOfDrop(
  socket: NetlinkSocket,
  { family, table, chain }: Pick<nftables.Chain, "family" | "table" | "chain">,
  rule: nftables.Rule | undefined,
): RuleMatch["owner"] {
  if (table === "docker-bridges" || /^DOCKER(?!-USER)/.test(chain)) return "docker";
  // Docker 28 has no chain of its own for `-d CONTAINER ! -i BRIDGE -j DROP`.
  const excludesLink = rule?.expressions.some((one) => one.kind === "cmp" && one.op === "!=");
  if (
    table === "raw" &&
    excludesLink &&
    nftables.listRules(socket, { family, table: "filter" }, "DOCKER-FORWARD").length > 0
  )
    return "docker";
  // ufw shares its table with other software, but sets the policies.
  const { name } = firewallOf(socket, { family, table });
  const isForeign = name === "ufw" && rule !== undefined && !chain.startsWith("ufw");
  return name === "other" || isForeign ? undefined : name;
}
