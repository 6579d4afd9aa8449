import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { nodeMac, parseAddress } from "../../../src/core/index.ts";
import { identityOf, type KernelObject, tableName } from "../../../src/linux/kernel/index.ts";
import { networkRuleSets } from "../../../src/network/cnm/rule-sets.ts";
import { fastPathTables } from "../../../src/network/fast-path/rules.ts";
import { guardPort } from "../../../src/network/policy-rules/source-guard.ts";
import { onLinux } from "../../linux/kernel/native/on-linux.ts";
import { needsKernel } from "../../support/needs-kernel.ts";

needsKernel("nftables bridge", "nftables timeout");

const inContainers = ["nftables DNS", "nftables egress"];
const onHost = Object.entries(networkRuleSets).flatMap(([feature, plan]) =>
  inContainers.includes(feature) ? [] : plan(),
);
const objects = [...new Map(onHost.map((object) => [identityOf(object), object])).values()];

/** The chains of the main table with all of its sections. */
const chains = Object.fromEntries(
  objects.flatMap((object) =>
    object.kind === "nft-table" &&
    object.definition.family === "inet" &&
    object.definition.table === tableName
      ? Object.entries(object.definition.chains)
      : [],
  ),
);

/** Whether a chain, or one that it jumps to, looks up a route's interface. */
function looksUpInterface(chain: string): boolean {
  const steps = chains[chain]?.rules.flatMap((rule) => rule.steps) ?? [];
  return steps.some((step) => {
    if (step.kind === "verdict" && "chain" in step.verdict) return looksUpInterface(step.verdict.chain);
    return step.kind === "fib" && step.result !== "type";
  });
}

test("checks the reverse path only at the prerouting hook, as Linux 5.10 requires", () => {
  const hooks = Object.entries(chains).flatMap(([chain, { hook }]) =>
    hook && looksUpInterface(chain) ? hook.hook : [],
  );
  assert.deepEqual(new Set(hooks), new Set(["prerouting"]));
});

test("has one filter chain per hook, plus one that sees fragments", () => {
  const hooks = Object.values(chains).flatMap(({ hook }) => (hook?.type === "filter" ? hook.hook : []));
  assert.deepEqual(hooks.sort(), ["forward", "input", "output", "postrouting", "prerouting", "prerouting"]);
});

test("nft can reload the rule set that it lists", () =>
  onLinux(async ({ kernel, host, fileDir }) => {
    const port = { link: "veth0", mac: nodeMac(1), addresses: ["10.0.0.2", "fd00::2"].map(parseAddress) };
    const all: KernelObject[] = [
      ...objects,
      ...fastPathTables,
      ...guardPort(port, [{ family: 6, first: 256n, last: 511n }]),
    ];
    const results = await kernel.apply(all.map((object) => ({ op: "create", object })));
    assert.deepEqual(
      results.filter((result) => result instanceof Error),
      [],
    );
    const saved = host.exec("nft", "list", "ruleset");
    assert.match(saved, /chain policy\/judge/);
    writeFileSync(`${fileDir}/saved`, `flush ruleset\n${saved}`);
    host.exec("nft", "--file", `${fileDir}/saved`);
  }));
