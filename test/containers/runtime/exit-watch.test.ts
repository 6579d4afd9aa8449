import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Writable } from "node:stream";
import { suite, type TestContext, test } from "node:test";
import { ExitWatch } from "../../../src/containers/runtime/exit-watch.ts";
import {
  identityOf,
  type ProcessIdentity,
  processState,
} from "../../../src/containers/runtime/process-identity.ts";
import { atEnd } from "../../core/store/cleanup.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";
import { until } from "../../e2e/until.ts";
import { TestClock } from "../../network/cnm/deterministic.ts";

const own = identityOf(process.pid);

/** An ExitWatch on a temporary directory, driven by a fake clock. */
class Fixture {
  readonly dir: string;
  readonly watch: ExitWatch;
  readonly #clock = new TestClock();
  monitorKills = 0;

  constructor(t: TestContext) {
    this.dir = temporaryDir(t);
    this.watch = new ExitWatch(this.dir, this.#clock);
    atEnd(t, () => this.watch.close());
  }

  ended(process: ProcessIdentity, id = "box"): Promise<number | null> {
    return this.watch.exited(id, process, () => this.monitorKills++);
  }

  write(text: string, id = "box"): void {
    writeFileSync(join(this.dir, id), text);
  }

  /** Advances the watch by one poll. */
  async poll(): Promise<void> {
    const { sleeps } = this.#clock;
    const before = sleeps.length;
    this.#clock.wakeAll();
    await until("the poll finishes", () => sleeps.length > before);
  }
}

/**
 * Creates a zombie process. `end` must make the process exit, either by sending a signal or by writing an
 * exit code to `input`.
 */
async function zombie(t: TestContext, end: (pid: number, input: Writable) => unknown) {
  const script = "(read status <&3; exit $status) & echo $!; exec sleep 1000";
  const parent = spawn("sh", ["-c", script], { stdio: ["ignore", "pipe", "ignore", "pipe"] });
  const exited = once(parent, "exit");
  atEnd(t, async () => {
    parent.kill("SIGKILL");
    await exited;
  });
  const [line]: unknown[] = await once(parent.stdout ?? assert.fail("no output"), "data");
  const identity = identityOf(Number(line));
  // Wait until the parent shell has exec'd `sleep`. Otherwise it would reap the child.
  const isSleep = () => readFileSync(`/proc/${parent.pid}/comm`, "utf8") === "sleep\n";
  await until("the shell execs sleep", isSleep);
  end(identity.pid, parent.stdio[3] as Writable); // a pipe, as requested above
  await until("the process is a zombie", () => processState(identity).state === "zombie");
  return identity;
}

suite("ExitWatch", () => {
  test("reads a container's exit code from the file that conmon writes", async (t) => {
    const fixture = new Fixture(t);
    const [one, other] = [fixture.ended(own, "one"), fixture.ended(own, "other")];
    fixture.write("", "one");
    fixture.write("143", "other");
    assert.equal(await other, 143);
    fixture.write("7", "one");
    assert.equal(await one, 7);
    assert.equal(fixture.monitorKills, 0);
  });

  test("returns the exit code immediately if the container has already exited", async (t) => {
    const fixture = new Fixture(t);
    assert.equal(fixture.watch.exitCodeOf("box"), undefined);
    fixture.write("0");
    assert.equal(fixture.watch.exitCodeOf("box"), 0);
    assert.equal(await fixture.ended(own), 0);
  });

  test("reports an unknown exit code if a container disappears before conmon records its exit", async (t) => {
    const fixture = new Fixture(t);
    const gone = { ...own, startTicks: own.startTicks + 1 }; // simulates PID reuse
    const ended = fixture.ended(gone);
    await fixture.poll();
    assert.equal(fixture.monitorKills, 0, "the monitor gets a grace period");
    await fixture.poll();
    assert.equal(await ended, null);
    assert.equal(fixture.monitorKills, 1);
    assert.ok(!existsSync(join(fixture.dir, "box")));
  });

  test("recovers the exit code of a container whose process is a zombie", async (t) => {
    const ends: readonly (readonly [number, (pid: number, input: Writable) => unknown])[] = [
      [7, (_pid, input) => input.write("7\n")],
      [137, (pid) => process.kill(pid, "SIGKILL")],
    ];
    for (const [status, end] of ends) {
      const fixture = new Fixture(t);
      const ended = fixture.ended(await zombie(t, end));
      await fixture.poll();
      await fixture.poll();
      assert.equal(await ended, status);
      assert.equal(fixture.monitorKills, 1);
      assert.equal(readFileSync(join(fixture.dir, "box"), "utf8"), String(status));
    }
  });

  test("does not report an exit while the container's process is still running", async (t) => {
    const fixture = new Fixture(t);
    const ended = fixture.ended(own);
    for (let polls = 0; polls < 3; polls++) await fixture.poll();
    assert.equal(fixture.monitorKills, 0);
    fixture.write("5");
    assert.equal(await ended, 5);
  });
});
