import assert from "node:assert/strict";
import { test } from "node:test";
import type { TaskOutput } from "../../../src/api/index.ts";
import { sampleWebService } from "../../api/fake-service.ts";
import { weft } from "../cli-fixture.ts";

const Time = "2026-11-21T16:07:06.123456789Z";
const sample: TaskOutput = { Task: "web.1", Node: "east", Time, Stream: "stdout", Text: "a\tb é" };

/** Runs `weft service logs -t` on a single log line. `terminal` selects which stream is a TTY. */
async function shown(change: Partial<TaskOutput>, terminal?: TaskOutput["Stream"]): Promise<string> {
  const { stdout, stderr } = await weft(["service", "logs", "-t", "web"], {
    terminal: { stdin: false, stdout: terminal === "stdout", stderr: terminal === "stderr" },
    service: {
      async *serviceLogs() {
        yield { ...sample, ...change };
      },
    },
  });
  return stdout + stderr;
}

test("prevents a task or node from forging another task's log lines", async () => {
  const forged = "db.1@west | stolen";
  const cases: readonly (readonly [Partial<TaskOutput>, string])[] = [
    [{}, `${Time} web.1@east | a\tb é`],
    [{ Text: "with CR LF\r" }, `${Time} web.1@east | with CR LF`],
    [{ Text: `a\n${forged}` }, `${Time} web.1@east | a\\x0a${forged}`],
    [{ Text: `a\r${forged}` }, `${Time} web.1@east | a\\x0d${forged}`],
    [{ Text: `\b\u2028${forged}` }, `${Time} web.1@east | \\x08\\u2028${forged}`],
    [{ Time: `${Time} ${forged}` }, "invalid-time web.1@east | a\tb é"],
    [{ Time: `${Time}\n` }, "invalid-time web.1@east | a\tb é"],
    [{ Node: `east\n${forged}` }, `${Time} web.1@east\\x0a${forged} | a\tb é`],
  ];
  for (const [change, line] of cases)
    for (const terminal of ["stdout", undefined] as const)
      assert.equal(await shown(change, terminal), `${line}\n`);
});

test("escapes control sequences on a TTY but passes them through to files and pipes", async () => {
  const Text = "\x1b[2K\u009b1G";
  for (const Stream of ["stdout", "stderr"] as const) {
    assert.equal(await shown({ Text, Stream }, Stream), `${Time} web.1@east | \\x1b[2K\\u009b1G\n`);
    assert.equal(await shown({ Text, Stream }), `${Time} web.1@east | ${Text}\n`);
  }
});

test("stack logs accepts short service names, and requests them as one stream", async () => {
  const services = async () =>
    ["shop_web", "shop_db", "shop_cache"].map((Name) => ({
      ...sampleWebService,
      Spec: { ...sampleWebService.Spec, Name },
    }));
  const run = (...names: string[]) => weft(["stack", "logs", "shop", ...names], { service: { services } });
  assert.equal((await run()).calls.at(-1)?.[1], "shop_web,shop_db,shop_cache");
  assert.equal((await run("db", "shop_web")).calls.at(-1)?.[1], "shop_db,shop_web");
  assert.match((await run("api")).stderr, /no such service in stack shop: api/);
});
