import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import {
  existsSync,
  mkdtempDisposableSync,
  readdirSync,
  readFileSync,
  realpathSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { suite, test } from "node:test";
import { fileURLToPath } from "node:url";
import { repositoryDir } from "../support/fixture-file.ts";
import { withNetns } from "../support/netns-fixture.ts";
import { lines, linksIn } from "./test-host.ts";

function example(name: string): string {
  return fileURLToPath(new URL(`../../examples/${name}.ts`, import.meta.url));
}

/** Runs `work` with a temporary directory, and asserts that it leaves no files or mounts there. */
async function withDir(work: (dir: string) => Promise<void>): Promise<void> {
  using dir = mkdtempDisposableSync(join(realpathSync(tmpdir()), "weft-example-"));
  await work(dir.path);
  assert.deepEqual(readdirSync(dir.path), []);
  const mounts = lines(readFileSync("/proc/self/mountinfo", "utf8"));
  assert.deepEqual(
    mounts.filter((line) => line.includes(dir.path)),
    [],
  );
}

/** Returns the PIDs of all processes whose TMPDIR is `dir`. */
function processesOf(dir: string): readonly string[] {
  return readdirSync("/proc").filter((pid) => {
    try {
      return (
        /^\d+$/.test(pid) &&
        readFileSync(`/proc/${pid}/environ`, "utf8").split("\0").includes(`TMPDIR=${dir}`)
      );
    } catch {
      return false; // already exited
    }
  });
}

suite("examples", () => {
  test("the first-sandbox example prints its endpoint and cleans up", () =>
    withNetns(1, async ([host]) =>
      withDir(async (dir) => {
        const root = join(dir, "weft");
        const child = host.start(process.execPath, [example("first-sandbox"), root], {
          stdio: ["ignore", "pipe", "inherit"],
        });
        assert.ok(child.stdout);
        const [printed] = await Promise.all([text(child.stdout), once(child, "exit")]);
        assert.equal(child.exitCode, 0);
        const mac = "[0-9a-f]{2}(:[0-9a-f]{2}){5}";
        const line = `^Joined endpoint Endpoint1 \\(${mac}\\) to sandbox container1 \\(${root}/run/netns/[0-9a-f]{12}\\)\n$`;
        assert.match(printed, new RegExp(line));
        assert.ok(!existsSync(root));
        assert.deepEqual(linksIn(host), ["lo"]);
        assert.equal(host.exec("nft", "list", "tables"), "");
      }),
    ));

  test("the first sample in docs/guides/library.md can run twice in a row", () =>
    withNetns(1, async ([host]) => {
      // The sample imports "weft" by name, which only resolves from inside the package directory.
      using dir = mkdtempDisposableSync(join(repositoryDir(), "dist/sample-"));
      const [, sample = ""] =
        /```ts\n(.*?)```/s.exec(readFileSync(join(repositoryDir(), "docs/guides/library.md"), "utf8")) ?? [];
      const program = join(dir.path, "sample.mjs");
      writeFileSync(program, sample.replace("/var/lib/my-program", join(dir.path, "root")));
      for (const _time of [1, 2]) {
        const child = host.start(process.execPath, [program], { stdio: ["ignore", "pipe", "inherit"] });
        assert.ok(child.stdout);
        const [printed] = await Promise.all([text(child.stdout), once(child, "exit")]);
        assert.equal(child.exitCode, 0);
        assert.match(printed, /^0\n.*1 packets received/s);
        assert.deepEqual(linksIn(host), ["lo"]);
      }
    }));

  for (const demo of ["demo", "library-demo"])
    test(`${demo} succeeds and leaves no mounts, processes or files behind`, () =>
      withNetns(1, async ([host]) =>
        withDir(async (dir) => {
          const child = host.start(process.execPath, [example(demo)], {
            stdio: ["ignore", "pipe", "inherit"],
            env: { ...process.env, TMPDIR: dir },
          });
          assert.ok(child.stdout);
          const [printed] = await Promise.all([text(child.stdout), once(child, "exit")]);
          assert.equal(child.exitCode, 0, printed);
          assert.deepEqual(processesOf(dir), []);
          assert.deepEqual(linksIn(host), ["lo"]);
          assert.equal(host.exec("nft", "list", "tables"), "");
        }),
      ));

  test("the demo cleans up after Ctrl-C", () =>
    withDir(async (dir) => {
      const child = spawn(process.execPath, [example("demo")], {
        detached: true,
        env: { ...process.env, TMPDIR: dir },
      });
      assert.ok(child.pid);
      const result = Promise.all([text(child.stderr), once(child, "exit")]);
      // This command runs while the client is sending requests.
      for await (const line of createInterface(child.stdout))
        if (line.includes("$ sed")) process.kill(-child.pid, "SIGINT");
      assert.deepEqual(await result, ["Interrupted.\n", [1, null]]);
      assert.deepEqual(processesOf(dir), []);
    }));
});
