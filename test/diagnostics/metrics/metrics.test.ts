import assert from "node:assert/strict";
import { test } from "node:test";
import { counter, DaemonMetrics, gauge } from "../../../src/diagnostics/metrics/metrics.ts";

test("omits a metric that no longer applies instead of exporting 0", async () => {
  const probes = counter("test_probes_total", "Probes.", 5);
  let samples = [probes, gauge("test_quorum", "Quorum.", 1)];
  const metrics = new DaemonMetrics(async () => samples);
  const lines = async () => (await metrics.text()).match(/^weft_test.*/gm);
  assert.deepEqual(await lines(), ["weft_test_probes_total 5", "weft_test_quorum 1"]);
  samples = [probes];
  assert.deepEqual(await lines(), ["weft_test_probes_total 5"]);
});
