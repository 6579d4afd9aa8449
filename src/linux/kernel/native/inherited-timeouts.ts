import type { TableDefinition } from "../netlink/nftables/index.ts";
import { readSysctl } from "./files.ts";

/**
 * Removes the states that `ct timeout` objects copied from the current namespace's sysctls, leaving `syn_sent`,
 * the only one that plans set. A copy that no longer matches its sysctl remains, so it counts as drift, and the
 * repair makes the new value apply to weft's connections too.
 */
export function withoutInherited(objects: Timeouts): Timeouts {
  const isOwn = ([state, seconds]: [string, number | undefined]) => {
    const sysctl = readSysctl(`net/netfilter/nf_conntrack_tcp_timeout_${state}`);
    return state === "syn_sent" || (sysctl !== undefined && Number(sysctl) !== seconds);
  };
  return Object.fromEntries(
    Object.entries(objects).map(([name, states]) => [
      name,
      Object.fromEntries(Object.entries(states).filter(isOwn)),
    ]),
  );
}

type Timeouts = NonNullable<TableDefinition["timeouts"]>;
