import assert from "node:assert/strict";
import { test } from "node:test";
import { weft } from "./cli-fixture.ts";

test("service run prints the command's output and exits with its code", async () => {
  const { status, stdout, stderr } = await weft(["service", "run", "-e", "A=1", "web", "ls", "-l"]);
  assert.deepEqual([status, stdout, stderr], [3, "hello\n", ""]);
});

test("service run fails if the stream ends without an exit code", async () => {
  const { status } = await weft(["service", "run", "web"], { service: { async *runService() {} } });
  assert.equal(status, 125);
});

test("service run fails if redirected output was not valid text", async () => {
  async function* runService() {
    yield { Kind: "output", Stream: "stdout", Text: "PGDMP\ufffd" } as const;
    yield { Kind: "exited", ExitCode: 0 } as const;
  }
  const { status } = await weft(["service", "run", "db"], { service: { runService } });
  assert.equal(status, 125);
});
