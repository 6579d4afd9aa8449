import assert from "node:assert/strict";
import { test } from "node:test";
import { withRates } from "../../src/cli/commands/stats.ts";
import { linesText } from "../../src/cli/messages/color.ts";
import { fakeService } from "../api/fake-service.ts";
import { weft } from "./cli-fixture.ts";

const sample = (Node: string, second: number, count: number) => ({
  ...{ Node, Name: "web", Read: new Date(1000 * second).toISOString() },
  ...{ CpuSeconds: count / 100, RxBytes: count },
});

test("computes a container's CPU and network rates from two consecutive samples", () => {
  const rates = withRates(
    [sample("a", 0, 100), sample("b", 0, 100)],
    [sample("a", 2, 200), sample("b", 2, 50), sample("c", 2, 50)],
  );
  const none = [undefined, undefined, undefined];
  assert.deepEqual(
    rates.map((one) => [one.CpuPercent, one.RxBytesPerSecond, one.TxBytesPerSecond]),
    [[50, 50, undefined], none, none],
  );
});

test("says so when it covers only one node of a cluster", async () => {
  const info = { ...fakeService().service.host.info(), NodeId: "1".repeat(64), Nodes: 2 };
  const stderrOf = async (...args: readonly string[]) =>
    (await weft(["stats", ...args], { service: { info: () => info } })).stderr;
  const [local, missing, all] = await Promise.all([stderrOf(), stderrOf("db"), stderrOf("--all-nodes")]);
  assert.match(local, /showing only node east.* weft stats --all-nodes/);
  assert.match(missing, /weft stats --all-nodes.*named db on this host/s);
  assert.equal(all, "");
});

test("merges identical weft doctor results from different nodes", async () => {
  const finding = (Found: string) =>
    ({
      Code: "disk",
      Reason: "disk/test",
      Args: {},
      Subject: "",
      Check: "disk",
      Level: "ok",
      Certainty: "observed",
      Found,
      Advice: "",
    }) as const;
  const clusterDoctor = async () => [
    { Node: "a", Items: [finding("same"), finding("two")] },
    { Node: "b", Items: [finding("same"), finding("two")] },
    { Node: "c", Items: [finding("same")], Failure: "it is down" },
  ];
  const argv = ["doctor", "--all-nodes", "--format", "{{.Node}} {{.Level}} {{.Found}}"];
  const { stdout } = await weft(argv, { service: { clusterDoctor } });
  assert.equal(stdout, "c problem c was not checked: it is down\nall ok same\na,b ok two\n");
});

test("colors lines by severity and sanitizes escape sequences in their text", () => {
  const lines = [{ text: "a\u001b[2J", level: "problem" }, { text: "b" }] as const;
  assert.equal(linesText(lines, true).split("\u001b").length, 3);
  assert.equal(linesText(lines, false).includes("\u001b"), false);
});
