import assert from "node:assert/strict";
import { test } from "node:test";
import { withFolder } from "../../api/http-fixture.ts";
import { type Use, weftAt } from "../cli-fixture.ts";

type Run = (line: string, env?: Use["env"]) => ReturnType<typeof weftAt>;

/** Runs `work` for a user with the contexts east, which is the current one, and west. `context` runs `weft context LINE`. */
function withContexts(work: (context: Run) => Promise<void>): Promise<void> {
  return withFolder(async (HOME) => {
    const context: Run = (line, env) =>
      weftAt("", ["context", ...line.split(" ")], { env: { HOME, ...env } });
    for (const line of ["create east --host ssh://east", "create west --host ssh://west", "use east"])
      assert.equal((await context(line)).status, 0);
    await work(context);
  });
}

test("the current context stays when another one is removed, and inspect prints it", () =>
  withContexts(async (context) => {
    assert.equal((await context("rm west")).stdout, "west\n");
    assert.equal((await context("inspect --format {{.Host}}")).stdout, "ssh://east\n");
  }));

test("the context that WEFT_CONTEXT names is in use too", () =>
  withContexts(async (context) => {
    const env = { WEFT_CONTEXT: "west" };
    assert.match((await context("rm west", env)).stderr, /"west" is in use/);
    assert.match((await context("rm east", env)).stderr, /"east" is in use/);
  }));

test("use warns of a variable only if that selects another daemon", () =>
  withContexts(async (context) => {
    for (const [name, env, warned] of [
      ["west", { WEFT_SOCKET: "/s" }, "WEFT_SOCKET"],
      ["west", { WEFT_CONTEXT: "east" }, "WEFT_CONTEXT"],
      ["west", { WEFT_CONTEXT: "west" }, undefined],
      ["default", { WEFT_HOST: "/s" }, undefined],
    ] as const)
      assert.equal(/WEFT_\w+/.exec((await context(`use ${name}`, env)).stderr)?.[0], warned);
  }));

test("create says how a name begins, and does not take an empty path for the current folder", () =>
  withContexts(async (context) => {
    assert.match((await context("create _a --host ssh://a")).stderr, /begin with a letter or a digit/);
    assert.match((await context("create a --host unix://")).stderr, /it needs the path of a socket/);
  }));
