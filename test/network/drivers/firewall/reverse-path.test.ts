import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../../src/core/index.ts";
import type { nftables } from "../../../../src/linux/kernel/netlink/index.ts";
import { nodeGuardObjects } from "../../../../src/network/drivers/firewall/overlay-guard.ts";
import { hostTable } from "../../../../src/network/drivers/firewall/table.ts";

/** Whether a chain, or one that it jumps to, looks up a route's interface. */
function looksUpInterface(table: nftables.TableDefinition, chain: string): boolean {
  const steps = table.chains[chain]?.rules.flatMap((rule) => rule.steps) ?? [];
  return steps.some((step) => {
    if (step.kind === "verdict" && "chain" in step.verdict)
      return looksUpInterface(table, step.verdict.chain);
    return step.kind === "fib" && step.result !== "type";
  });
}

test("checks the reverse path only at the prerouting hook, as Linux 5.10 requires", () => {
  const own = parseAddress("192.0.2.1");
  for (const object of [hostTable, ...nodeGuardObjects({ port: 4789, own, all: [own] }, [])]) {
    if (object.kind !== "nft-table") continue;
    const { definition } = object;
    const hooks = Object.entries(definition.chains).flatMap(([chain, { hook }]) =>
      hook !== undefined && looksUpInterface(definition, chain) ? hook.hook : [],
    );
    assert.deepEqual(new Set(hooks), new Set(["prerouting"]), definition.table);
    const priority = definition.chains["reverse-path"]?.hook?.priority;
    assert.equal(priority, 0, "the mark must be set after mangle rules");
  }
});
