import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

/** A command that prints a container limit from cgroup v2, falling back to cgroup v1. */
const limit = (v2File: string, v1File: string) => [
  ...["busybox", "sh", "-c"],
  `cat /sys/fs/cgroup/${v2File} 2>/dev/null || cat /sys/fs/cgroup/${v1File}`,
];

async function runContainer(daemon: TestDaemon, options: readonly string[], command: readonly string[]) {
  return daemon.weft("run", "--rm", ...options, "--rootfs", "/", ...command);
}

suite("container resource limits", () => {
  test("applies memory, PID, CPU and open file limits, and reports usage", () =>
    withDaemon(async (daemon) => {
      const printed = async (options: readonly string[], command: readonly string[]) =>
        (await runContainer(daemon, options, command)).stdout.trim();
      const memory = limit("memory.max", "memory/memory.limit_in_bytes");
      assert.equal(await printed(["-m", "64m"], memory), String(64 * 1024 ** 2));
      const processes = limit("pids.max", "pids/pids.max");
      assert.equal(await printed(["--pids-limit", "7"], processes), "7");
      const cpu = limit("cpu.max", "cpu/cpu.cfs_quota_us");
      assert.match(await printed(["--cpus", "0.5"], cpu), /^50000( 100000)?$/);
      const files = ["busybox", "sh", "-c", "ulimit -Hn"];
      assert.equal(await printed(["--ulimit", "nofile=100:200"], files), "200");
      await daemon.ok("run", "-d", "-m", "64m", "--cpus", "0.5", "--rootfs", "/", "sleep", "1000");
      const [stats = assert.fail()] = await daemon.client.stats();
      const { CpuSeconds = 0, MemoryBytes = 0, Pids } = stats;
      assert.deepEqual([CpuSeconds > 0, MemoryBytes > 0, Pids], [true, true, 1]);
      assert.deepEqual([stats.CpuLimit, stats.MemoryLimitBytes], [0.5, 64 * 1024 ** 2]);
    }));

  test("kills a container that exceeds its memory limit, and prevents forking beyond the PID limit", () =>
    withDaemon(async (daemon) => {
      const greedy = [
        "busybox",
        "sh",
        "-c",
        "x=$(busybox tr '\\0' x < /dev/zero | busybox head -c 200000000); echo no",
      ];
      const killed = await runContainer(daemon, ["-m", "20m"], greedy);
      assert.doesNotMatch(killed.stdout, /no/);
      assert.notEqual(killed.status, 0);
      const forks = [
        "busybox",
        "sh",
        "-c",
        "for i in $(busybox seq 40); do busybox sleep 9 & done; echo all",
      ];
      // runc's threads count toward the limit during startup, and runc uses more threads on a busy machine.
      const limited = await runContainer(daemon, ["--pids-limit", "20"], forks);
      assert.doesNotMatch(limited.stdout, /all/);
      assert.match(limited.stderr, /fork/);
    }));
});
