// Compares weft's simulated gossip convergence times with Serf's published model.
import assert from "node:assert/strict";
import { test } from "node:test";
import { chart } from "./chart.ts";
import { fractions, type SimulationInit } from "./results.ts";
import { modelTime } from "./serf-model.ts";
import { simulate } from "./simulation.ts";

const init = (nodes: number, loss: number): SimulationInit => ({
  nodes,
  loss,
  seed: 7,
  seconds: 40,
  delay: [1, 5],
  duplication: 0,
  profile: "lan",
  encrypt: false,
});

test("the gossip convergence model matches HashiCorp Serf's online simulator", () => {
  const times = (nodes: number, loss: number, ...some: readonly number[]) =>
    some.map((share) => modelTime(nodes, loss, share));
  assert.deepEqual(times(10, 0, 0.5, 0.9, 0.99, 1), [400, 800, 1000, 1600]);
  assert.deepEqual(times(1000, 0, 0.5, 0.9, 0.99, 1), [1000, 1400, 1600, 2200]);
  assert.deepEqual([...times(100, 0.25, 0.99), ...times(1000, 0.5, 0.99)], [1800, 3200]);
});

for (const nodes of [100, 1000])
  for (const loss of [0, 0.25])
    test(`an update reaches ${nodes} nodes at ${loss * 100} % loss at least as fast as in Serf's model`, () => {
      const result = simulate(init(nodes, loss));
      for (const [i, share] of fractions.entries()) {
        const measured = result.convergence[i] ?? Number.POSITIVE_INFINITY;
        const published = modelTime(nodes, loss, share);
        assert.ok(measured <= published, `${share * 100} % after ${measured} ms, published ${published} ms`);
      }
      assert.equal(result.falseDeaths, 0);
      if (loss === 0) assert.equal(result.falseSuspicions, 0);
      assert.ok((result.detection.all ?? Number.POSITIVE_INFINITY) < 25_000);
    });

test("the gossip simulation gives the same results for the same seed", () => {
  const [first, second] = [1, 2].map(() => ({
    ...simulate({ ...init(20, 0.1), encrypt: true }),
    realSeconds: 0,
  }));
  assert.ok(first !== undefined);
  assert.deepEqual(first, second);
  assert.match(chart(first), /^<svg .*20 nodes, 10 % loss.*<\/svg>\n$/s);
});
