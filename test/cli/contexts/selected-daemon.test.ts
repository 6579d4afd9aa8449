import assert from "node:assert/strict";
import { statSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { SelectedDaemon } from "../../../src/cli/contexts/selected-daemon.ts";
import { processEnvironment } from "../../../src/cli/framework/context.ts";
import { runPlugin } from "../../../src/cli/plugins.ts";
import { type CliTestOptions, weftAt } from "../cli-fixture.ts";
import { type FakeSsh, withFakeSsh } from "../ssh/fake-ssh.ts";

type Weft = (line: string, options?: CliTestOptions) => ReturnType<typeof weftAt>;

/** Runs `work` with two CLI contexts. SSH always fails, so the error shows which one was used. */
function withContexts(work: (weft: Weft, ssh: FakeSsh) => Promise<void>): Promise<void> {
  return withFakeSsh("exit 255", async (ssh) => {
    const weft: Weft = (line, options) =>
      weftAt("", line.split(" "), { ...options, env: { ...ssh.env, ...options?.env } });
    for (const line of [
      "create east --host ssh://me@east",
      "create west --host ssh://west --description far",
      "use east",
    ])
      assert.equal((await weft(`context ${line}`)).status, 0);
    await work(weft, ssh);
  });
}

test("selects the daemon by flag, then WEFT_HOST, then WEFT_CONTEXT, then the current context", () =>
  withContexts(async (weft) => {
    const both = { WEFT_HOST: "ssh://north", WEFT_CONTEXT: "west" };
    for (const [line, env, host] of [
      ["ps", {}, "east"],
      ["ps", { WEFT_CONTEXT: "west" }, "west"],
      ["ps", both, "north"],
      ["-c east images", both, "east"],
      ["-H ssh://south plan rm web", both, "south"],
    ] as const)
      assert.match(
        (await weft(line, { env })).stderr,
        new RegExp(`^weft: cannot reach ${host} over SSH`),
        line,
      );
    assert.match((await weft("-H ssh://south --context east ps")).stderr, /cannot be used with/);
    assert.match((await weft("--context nope ps")).stderr, /context "nope" does not exist/);
  }));

test("lists, inspects, completes and removes contexts without connecting over SSH", () =>
  withContexts(async (weft, { logins }) => {
    const list = async () => (await weft("context ls --format {{.Name}},{{.Current}},{{.Host}}")).stdout;
    const local = "unix:///run/weft/weft.sock";
    assert.equal(await list(), `default,false,${local}\neast,true,ssh://me@east\nwest,false,ssh://west\n`);
    assert.equal((await weft("context ls -q --filter name=west")).stdout, "west\n");
    assert.equal((await weft("context show")).stdout, "east\n");
    assert.equal((await weft("context inspect --format {{.Description}} west")).stdout, "far\n");
    assert.equal((await weft("__complete -- context use w")).stdout, "west\n:none\n");
    assert.match(
      (await weft("context use east", { env: { WEFT_HOST: "/s" } })).stderr,
      /WEFT_HOST overrides/,
    );
    for (const [line, message] of [
      ["create east --host ssh://x", /already exists/],
      ["create default --host ssh://x", /already exists/],
      ["create a/b --host ssh://x", /invalid name/],
      ["create x", /--host is required/],
      ["create x --host root@x", /use ssh:\/\/root@x/],
      ["create x --host tcp://x", /only listens on a Unix socket/],
      ["use x", /does not exist/],
      ["rm default", /cannot be removed/],
      ["rm east", /is in use/],
    ] as const)
      assert.match((await weft(`context ${line}`)).stderr, message);
    await weft("context create lab --host run/weft.sock");
    assert.equal((await weft("context rm -f east west")).stdout, "east\nwest\n");
    assert.equal(await list(), `default,true,${local}\nlab,false,unix:///home/me/here/run/weft.sock\n`);
    assert.deepEqual(logins(), []);
  }));

test("fails on a corrupt contexts file instead of falling back to the local daemon", () =>
  withContexts(async (weft, { dir }) => {
    for (const content of ["{", '{"Current":"east","Contexts":[{"Name":"east"}]}']) {
      writeFileSync(path.join(dir, ".config/weft/contexts.json"), content);
      assert.match((await weft("rm web")).stderr, /^weft: cannot read contexts from .*contexts.json/);
    }
  }));

test("local-only commands reject a remote context and suggest the equivalent ssh command", () =>
  withContexts(async (weft, { logins }) => {
    for (const command of [
      "up --config /no/file",
      "down --run /no/folder",
      "store check",
      "store restore /no/file",
    ]) {
      const { status, stderr } = await weft(command);
      assert.ok(
        stderr.endsWith(
          `Run \`ssh me@east weft ${command}\`, or use weft --context default to target this machine\n`,
        ),
        stderr,
      );
      assert.equal(status, 1);
    }
    assert.match(
      (await weft("-H ssh://x?sudo daemon --check-config")).stderr,
      /`ssh x sudo weft daemon --check-config`\n$/,
    );
    assert.deepEqual(logins(), []);
  }));

test("weft daemon, weft lab and weft cni run locally even when a remote context is selected", () =>
  withContexts(async (weft, { logins, dir }) => {
    assert.match((await weft("daemon --check-config")).stderr, /requires --config/);
    assert.match((await weft("lab ps", { env: { WEFT_LAB: path.join(dir, "lab") } })).stderr, /weft lab up/);
    const input = JSON.stringify({ cniVersion: "1.1.0", name: "web", type: "weft-cni" });
    const { stdout } = await weft("cni", { run: runPlugin, input, env: { CNI_COMMAND: "STATUS" } });
    assert.doesNotMatch(stdout, /east/);
    assert.deepEqual(logins(), []);
  }));

test("writes the contexts file with mode 0600", () =>
  withContexts(async (_weft, { dir }) => {
    assert.equal(statSync(path.join(dir, ".config/weft/contexts.json")).mode & 0o777, 0o600);
  }));

test("switching contexts does not affect a command that is already running", () =>
  withContexts(async (weft, { env }) => {
    const daemon = new SelectedDaemon(Object.create(processEnvironment, { env: { value: env } }));
    const before = daemon.address;
    await weft("context use west");
    assert.deepEqual(daemon.address, before);
  }));
