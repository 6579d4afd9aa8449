import assert from "node:assert/strict";
import { test } from "node:test";
import { channelTo, FakeProcess } from "../services/exec/fake-target.ts";
import { weft } from "./cli-fixture.ts";

async function cat() {
  const fake = new FakeProcess();
  fake.input.on("data", (chunk) => fake.stdout.write(chunk)).on("end", () => fake.exit(3));
  return fake;
}
const options = { service: { taskStream: async () => channelTo({ attach: cat }) }, input: "in" };

test("service run forwards input and output, and exits with the command's code", async () => {
  const { status, stdout, stderr } = await weft(["service", "run", "--rm", "web", "cat", "-u"], options);
  assert.deepEqual([status, stdout, stderr], [3, "in", ""]);
});

test("service run allocates a TTY in a terminal, unless output is redirected or -T is given", async () => {
  for (const [flags, stdout, Tty] of [
    [[], true, true],
    [[], false, false],
    [["-T"], true, false],
  ] as const) {
    const terminal = { stdin: true, stdout };
    const { calls } = await weft(["service", "run", ...flags, "web"], { ...options, terminal });
    assert.deepEqual(calls[0], ["runService", "web", { Args: [], Env: [], Tty }]);
  }
});
