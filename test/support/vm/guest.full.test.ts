import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { until } from "../../e2e/until.ts";
import { repositoryDir } from "../fixture-file.ts";
import { debianKernel } from "./debian-kernel.ts";
import { runInGuest } from "./guest.ts";

const quiet = () => {};

/** Runs `work` in a fake checkout containing the given test files. */
async function inCheckout(
  files: Readonly<Record<string, string>>,
  work: (dir: string) => Promise<void>,
): Promise<void> {
  const dir = mkdtempSync(path.join(tmpdir(), "weft-checkout-"));
  try {
    mkdirSync(path.join(dir, "test"));
    writeFileSync(path.join(dir, "package.json"), '{ "type": "module" }');
    for (const [name, text] of Object.entries(files))
      writeFileSync(path.join(dir, "test", `${name}.test.ts`), text);
    await work(dir);
  } finally {
    rmSync(dir, { recursive: true });
  }
}

/** Spawns the test runner and captures its output. */
function runTests(dir: string, args: readonly string[], settings: Readonly<Record<string, string>> = {}) {
  const script = path.join(repositoryDir(), "scripts/test.mjs");
  // Unset NODE_TEST_CONTEXT, or the runner would behave as a node:test child process.
  const { NODE_TEST_CONTEXT: _, ...env } = process.env;
  const child = spawn(process.execPath, [script, ...args], {
    cwd: dir,
    env: { ...env, ...settings },
    stdio: ["ignore", "pipe", "pipe"],
  });
  const printed: Buffer[] = [];
  for (const stream of [child.stdout, child.stderr])
    stream.on("data", (chunk: Buffer) => printed.push(chunk));
  const closed = once(child, "close").then(() => Buffer.concat(printed).toString());
  return { child, closed };
}

/** Returns the PIDs of a process's running QEMU children. */
function guestsOf({ pid }: Pick<ChildProcess, "pid">): readonly string[] {
  return readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").split(" ").filter(isGuest);
}

/** Whether `pid` is a live QEMU process. Zombies are excluded, as they stay listed until reaped. */
function isGuest(pid: string): boolean {
  try {
    const [, name = "", state] = /\((.*)\) (\S)/.exec(readFileSync(`/proc/${pid}/stat`, "utf8")) ?? [];
    return name.startsWith("qemu-system") && state !== "Z";
  } catch {
    return false;
  }
}

/** Source of a test that checks the guest environment and writes marker files in several places. */
const passing = (marker: string) => `
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { hostname, networkInterfaces, tmpdir, release } from "node:os";
import { test } from "node:test";
test("has a private, writable root filesystem", () => {
  assert.match(release(), /^6\\..*-amd64$/);
  assert.equal(hostname(), "guest");
  assert.deepEqual(Object.keys(networkInterfaces()), ["lo"]);
  for (const folder of ["/etc", "/var/lib", tmpdir(), process.cwd()]) writeFileSync(folder + "/${marker}", "x");
  mkdirSync("/${marker}");
  console.log("seen from inside", process.env.WEFT_TEST_SETTING);
});
`;
const failing = `
import { test } from "node:test";
test("fails", () => { throw new Error("as it should"); });
`;

test("a test failure inside the VM fails the test run on the host", async () => {
  const marker = `weft-guest-${process.pid}`;
  await inCheckout({ passing: passing(marker), failing }, async (dir) => {
    const { child, closed } = runTests(dir, ["--vm", "ing.test"], { WEFT_TEST_SETTING: "as 'told'" });
    const printed = await closed;
    assert.equal(child.exitCode, 1, printed);
    assert.match(printed, /Running 2 files in a Linux 6\.\S+ VM/);
    assert.match(printed, /✔ has a private, writable root filesystem/, printed);
    for (const line of [
      "ℹ tests 2",
      "ℹ pass 1",
      "ℹ fail 1",
      "seen from inside as 'told'",
      "Error: as it should",
    ])
      assert.ok(printed.includes(line), `${line}: ${printed}`);
    for (const place of ["/etc", "/var/lib", tmpdir(), dir, "/"])
      assert.ok(!existsSync(path.join(place, marker)), place);
  });
});

test("runs each test file exactly once, either on the host or in the VM", async () => {
  const helper = path.join(repositoryDir(), "test/support/needs-kernel.ts");
  const plain = 'import { test } from "node:test";\ntest("ran in " + process.pid, () => {});\n';
  const needing = `import { needsKernel } from ${JSON.stringify(helper)};\n\nneedsKernel("802.1Q", "dummy");\n\n${plain}`;
  await inCheckout({ plain, needing }, async (dir) => {
    const { child, closed } = runTests(dir, ["--full"]);
    const printed = await closed;
    assert.equal(child.exitCode, 0, printed);
    assert.equal(printed.match(/✔ ran in/g)?.length, 2, printed);
  });
});

test("kills a guest that times out and reports the timeout", async () => {
  const started = runInGuest(debianKernel(quiet), {
    command: ["sleep", "infinity"],
    dir: "/",
    timeoutMs: 100,
    output: quiet,
  });
  await assert.rejects(started, /^Error: the guest was killed: timed out after 0\.1 seconds$/);
  assert.deepEqual(guestsOf(process), []);
});

test("reports the exit code and output when QEMU fails to start", async () => {
  const kernel = debianKernel(quiet);
  let printed = "";
  const output = (chunk: Buffer) => {
    printed += String(chunk);
  };
  const broken = { ...kernel, image: path.join(kernel.dir, "no-such-image") };
  const command = { command: ["true"], dir: "/", timeoutMs: 60_000, output };
  await assert.rejects(runInGuest(broken, command), /^Error: qemu-system-x86_64 exited with 1$/);
  assert.match(printed, /no-such-image/);
});

test("includes the end of the console log in the error when the guest kernel panics", async () => {
  const crash = ["sh", "-c", "echo c >/proc/sysrq-trigger"];
  const command = { command: crash, dir: "/", timeoutMs: 120_000, output: quiet };
  await assert.rejects(
    runInGuest(debianKernel(quiet), command),
    /^Error: the guest stopped without an exit code; [\s\S]*Kernel panic - not syncing: sysrq triggered crash/,
  );
});

for (const signal of ["SIGINT", "SIGKILL"] as const)
  test(`leaves no guest process or temporary files after the runner receives ${signal}`, async () => {
    const before = readdirSync(tmpdir()).filter((name) => name.startsWith("weft-guest-"));
    await inCheckout({ endless: "setInterval(() => {}, 1000);" }, async (dir) => {
      const { child, closed } = runTests(dir, ["--vm", "endless"]);
      let guests: readonly string[] = [];
      await until("the guest is running", () => {
        guests = guestsOf(child);
        return guests.length > 0;
      });
      child.kill(signal);
      const printed = await closed;
      await until("the guest has exited", () => !guests.some(isGuest));
      assert.notEqual(child.exitCode, 0);
      if (signal === "SIGINT") assert.match(printed, /the guest was killed: the run was interrupted/);
    });
    const after = readdirSync(tmpdir()).filter((name) => name.startsWith("weft-guest-"));
    assert.deepEqual(after, before);
  });

test("retries once when the guest boot times out, then fails", async () => {
  let printed = "";
  const output = (chunk: Buffer) => {
    printed += chunk;
  };
  const command = { command: ["true"], dir: "/", timeoutMs: 600_000, bootLimitMs: 1, output };
  await assert.rejects(runInGuest(debianKernel(quiet), command), /did not boot within 0.001 seconds$/);
  assert.equal(printed, "the guest did not boot within 0.001 seconds: retrying\n");
});
