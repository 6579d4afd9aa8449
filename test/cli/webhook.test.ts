import assert from "node:assert/strict";
import { test } from "node:test";
import { weft } from "./cli-fixture.ts";

const Url = "https://localhost/canary";

test("webhook add reads a URL that an editor saved from stdin", async () => {
  const { status, calls } = await weft(["webhook", "add", "chat"], { input: `\ufeff${Url}\r\n` });
  assert.deepEqual([status, calls], [0, [["addWebhook", { Name: "chat", Url, Heartbeat: false }]]]);
});

for (const command of ["add", "test", "rm"])
  test(`webhook ${command} doesn't print a URL that is given as the name`, async () => {
    const { status, stdout, stderr, calls } = await weft(["webhook", command, Url]);
    assert.deepEqual([status === 0, calls], [false, []]);
    assert.match(stderr, /expected a webhook's name/);
    assert.doesNotMatch(stdout + stderr, /canary/);
  });
