import assert from "node:assert/strict";
import perfHooks from "node:perf_hooks";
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

test("reports the event loop's load without sampling it on a timer", async (t) => {
  const monitor = t.mock.method(perfHooks, "monitorEventLoopDelay").mock;
  const text = await new DaemonMetrics(async () => []).text();
  const intervalsMs = monitor.calls.map((call) => call.arguments[0]?.resolution ?? 10);
  assert.ok(Math.min(...intervalsMs) > 86_400_000);
  assert.deepEqual(text.match(/^weft_nodejs_eventloop\w+/gm)?.sort(), [
    "weft_nodejs_eventloop_busy_seconds_total",
    "weft_nodejs_eventloop_lag_seconds",
  ]);
});
