// Until a dead host is detected, its tasks still get their share of new connections. Conntrack normally sends
// every retransmission of a SYN to the same task. If it forgets an unanswered SYN before TCP retransmits it, the
// retransmission is balanced again, so a dead task only delays the connection by a second.
//
// The reply of a task that is more than a second away always comes too late for such an entry. So only a
// connection's first few SYNs are forgotten early, and the next one waits for as long as usual.

import { memoize } from "../../core/index.ts";
import { type NftTableObject, usedTasks } from "../../linux/kernel/index.ts";
import { nftables } from "../../linux/kernel/netlink/index.ts";
import { type BalancerTable, balancerTables } from "./tables.ts";

const { ct, drop, insert, match, payload, priorities, rule, set, setTimeouts } = nftables;

/** How many of a connection's SYNs expire early. Linux sends the next after 3 s, or 7 s before Linux 6.5. */
const earlySyns = 3;
/** TCP first retransmits after a second (RFC 6298 §2.1). The other states keep the values of their sysctls. */
const timeouts = { "early-syn": { syn_sent: 1 } } as const;

/**
 * The connections of the last few seconds, by the sequence number that all of their SYNs share. Each element has a
 * limit, so it matches only {@link earlySyns} times. While the set is full, new connections keep their first task.
 */
const syns = {
  key: [{ integer: 32 }],
  typeof: { key: ["tcp sequence"] },
  dynamic: true,
  size: nftables.defaultDynamicSize,
  timeoutMs: 8000,
} as const;
const limit = { kind: "limit", of: "packets", rate: 1n, perSeconds: 3600n, burst: earlySyns } as const;
const firstSyn = [insert("add", "syns", payload("tcp sequence"), limit), setTimeouts("early-syn")];
const retransmission = [match(payload("tcp sequence"), "in", set("syns")), setTimeouts("early-syn")];

/**
 * A client answers a late SYN-ACK with a reset. If a retransmission goes to the same task, the task then starts
 * over with a new sequence number while the client accepts a copy of the old SYN-ACK, and the connection fails.
 * The host's main table already drops such resets.
 */
const dropReset = [match(payload("tcp flags"), "==", "rst"), match(ct("state"), "has", "invalid"), drop];

/** Adds SYN retries to a load-balancing table, and returns other tables as they are. */
export function withSynRetry(object: NftTableObject): NftTableObject {
  const table = balancerTables.find((one) => one === object.definition);
  return table === undefined ? object : { ...object, definition: retryingTable(table) };
}

const retryingTable = memoize((table: BalancerTable): BalancerTable => {
  const { family } = table;
  const chains = Object.entries(table.chains).map(([name, chain]) => [name, retryingChain(family, chain)]);
  const sets = { ...table.sets, syns };
  const isInSandbox = usedTasks.set in table.sets;
  return {
    ...table,
    timeouts,
    sets,
    chains: {
      ...Object.fromEntries(chains),
      ...(isInSandbox && {
        resets: nftables.filterChain(family, "output", priorities.filter, [dropReset]),
      }),
    },
  };
});

/** Leaves a chain alone if it has no choice of tasks, as with a single task or session affinity. */
function retryingChain(
  family: nftables.TableFamily,
  chain: nftables.ChainDefinition,
): nftables.ChainDefinition {
  const toRandomSlot = chain.rules.find(({ steps }) =>
    steps.some((step) => step.kind === "numgen" && step.mode === "random"),
  );
  if (toRandomSlot === undefined) return chain;
  // Retransmissions skip the round-robin counter, which a steady stream of connections can bring back to the same
  // slot every second.
  const retry = { steps: [...rule(family, retransmission).steps, ...toRandomSlot.steps] };
  return { rules: [retry, rule(family, firstSyn), ...chain.rules] };
}
