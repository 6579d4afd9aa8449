import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join, relative } from "node:path";
import { type TestContext, test } from "node:test";
import { getFromHelper } from "../../../../src/containers/images/index.ts";
import { readOrEmpty } from "../../../../src/core/index.ts";
import { until } from "../../../e2e/until.ts";
import { FakeHelpers, respond, respondNotFound } from "./fake-helpers.ts";

function helperWith(t: TestContext, script: string) {
  const helpers = new FakeHelpers(t);
  helpers.add("x", script);
  return { program: "docker-credential-x", registry: "example.org", env: helpers.env };
}

for (const [name, script, expected] of [
  [
    "credentials, for the requested registry only",
    respond("ann", "p"),
    { Registry: "example.org", Username: "ann", Password: "p" },
  ],
  ["the not-found response", respondNotFound, undefined],
  ["an empty secret as not found", respond("", ""), undefined],
] as const)
  test(`reads ${name}`, async (t) => assert.deepEqual(await getFromHelper(helperWith(t, script)), expected));

const advice = "(to see why, run `echo example.org | docker-credential-x get`)";
for (const [name, script, problem] of [
  ["fails", "echo hush; echo hush >&2; exit 3", `failed to get credentials, with exit code 3 ${advice}`],
  ["crashes", "kill -KILL $$", `failed to get credentials, with SIGKILL ${advice}`],
  ["prints broken JSON", "echo hush", "returned an invalid response"],
  ["prints null", "echo null", "returned an invalid response"],
  ["prints the wrong types", `echo '{"Username": "hush", "Secret": 1}'`, "returned an invalid response"],
  ["exceeds the API's limits", respond("ann", "x".repeat(20_001)), "returned an invalid response"],
  ["never stops printing", "yes hush", "failed: too much output"],
] as const)
  test(`names a helper that ${name}, without its output`, (t) =>
    assert.rejects(getFromHelper(helperWith(t, script)), {
      code: "LOGIN_FAILED",
      message: `docker-credential-x ${problem}`,
    }));

test("kills a helper that hangs, and its children", async (t) => {
  const helper = helperWith(t, 'sleep 1000 & echo $! > "$HOME/pid"; wait');
  const timers = t.mock.method(globalThis, "setTimeout");
  const result = getFromHelper(helper);
  const [expire] = timers.mock.calls[0]?.arguments ?? assert.fail("no timeout");
  const pid = () => readOrEmpty(join(helper.env.HOME, "pid")).trim();
  await until("the helper has a child", async () => pid() !== "");
  expire?.();
  await assert.rejects(result, { message: "docker-credential-x failed: no response within 30s" });
  await until("the child has exited", async () => readOrEmpty(`/proc/${pid()}/cmdline`) === "");
});

test("reports a helper that can't start", async (t) => {
  const helper = helperWith(t, "");
  writeFileSync(join(helper.env.HOME, helper.program), "#!/not/there\n");
  await assert.rejects(getFromHelper(helper), /docker-credential-x failed: .*ENOENT/);
});

test("runs helpers only from absolute directories on the PATH", async (t) => {
  const helper = helperWith(t, respond("ann", "p"));
  mkdirSync(join(helper.env.HOME, "docker-credential-y"));
  for (const change of [
    { program: "docker-credential-missing" },
    { program: "docker-credential-y/../docker-credential-x" },
    { env: { PATH: relative(".", helper.env.HOME) } },
  ])
    await assert.rejects(getFromHelper({ ...helper, ...change }), /is not on the PATH/);
});

test("sets HOME for a helper if systemd didn't", async (t) => {
  const helper = helperWith(t, `printf '{"Username": "%s", "Secret": "p"}' "$HOME"`);
  assert.equal((await getFromHelper({ ...helper, env: { PATH: helper.env.PATH } }))?.Username, homedir());
});
