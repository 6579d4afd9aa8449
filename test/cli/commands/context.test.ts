import assert from "node:assert/strict";
import { test } from "node:test";
import { withDir } from "../../api/http-fixture.ts";
import { type CliTestOptions, weftAt } from "../cli-fixture.ts";

type Run = (line: string, env?: CliTestOptions["env"]) => ReturnType<typeof weftAt>;

/** Runs `work` with two CLI contexts, "east" and "west", with "east" selected. */
function withContexts(work: (context: Run) => Promise<void>): Promise<void> {
  return withDir(async (HOME) => {
    const context: Run = (line, env) =>
      weftAt("", ["context", ...line.split(" ")], { env: { HOME, ...env } });
    for (const line of ["create east --host ssh://east", "create west --host ssh://west", "use east"])
      assert.equal((await context(line)).status, 0);
    await work(context);
  });
}

test("keeps the current context when another context is removed", () =>
  withContexts(async (context) => {
    assert.equal((await context("rm west")).stdout, "west\n");
    assert.equal((await context("inspect --format {{.Host}}")).stdout, "ssh://east\n");
  }));

test("context rm treats the context selected by WEFT_CONTEXT as in use", () =>
  withContexts(async (context) => {
    const env = { WEFT_CONTEXT: "west" };
    assert.match((await context("rm west", env)).stderr, /"west" is in use/);
    assert.match((await context("rm east", env)).stderr, /"east" is in use/);
  }));

test("context use warns only if an environment variable selects a different daemon", () =>
  withContexts(async (context) => {
    for (const [name, env, warned] of [
      ["west", { WEFT_HOST: "/s" }, "WEFT_HOST"],
      ["west", { WEFT_CONTEXT: "east" }, "WEFT_CONTEXT"],
      ["west", { WEFT_CONTEXT: "west" }, undefined],
      ["default", { WEFT_HOST: "/s" }, undefined],
    ] as const)
      assert.equal(/WEFT_\w+/.exec((await context(`use ${name}`, env)).stderr)?.[0], warned);
  }));

test("context create rejects an invalid name and an empty socket path", () =>
  withContexts(async (context) => {
    assert.match((await context("create _a --host ssh://a")).stderr, /start with a letter or digit/);
    assert.match((await context("create a --host unix://")).stderr, /expected a socket path/);
  }));
