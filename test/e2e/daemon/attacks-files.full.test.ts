import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { suite, test } from "node:test";
import { lines } from "../test-host.ts";
import { until } from "../until.ts";
import { createAttacker, okTimed, readShared, runTimed } from "./attacker.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

suite("filesystem attacks", () => {
  // Covers CVE-2019-19921 and similar attacks that redirect a mount at or under /proc.
  test("/proc/sys stays read-only when an attacker swaps symlinks in the rootfs during container startup", () =>
    withDaemon(async (daemon) => {
      const { rootfs, shared, options } = createAttacker(daemon);
      for (const name of ["proc", "sys"]) mkdirSync(join(rootfs, name));
      writeFileSync(join(shared, "said"), "");
      const output = () => lines(readFileSync(join(shared, "said"), "utf8"));
      const swapping = `
        chdir($ARGV[0]); $| = 1;
        for (my $i = 0; ; $i++) {
          for my $name ("proc", "sys", "etc") {
            symlink($i % 2 ? "tmp" : "/proc/self/root/tmp", "link");
            rename($name, "aside"); rename("link", $name);
            select(undef, undef, undef, 0.001);
            unlink($name); rename("aside", $name);
          }
          print "busy" if $i == 100;
        }`;
      const attack = spawn("perl", ["-e", swapping, rootfs], { stdio: ["ignore", "pipe", "inherit"] });
      try {
        await once(attack.stdout, "data");
        // Opens a host-wide sysctl for writing, without modifying it.
        const program = "(: >> /proc/sys/kernel/core_pattern && echo writable) >> /shared/said 2>&1";
        const names = Array.from({ length: 10 }, (_, i) => `box${i}`);
        await Promise.all(
          names.map((name) => daemon.ok("run", "-d", "--name", name, ...options, "sh", "-c", program)),
        );
        await until("all containers have tried", () => output().length === names.length);
        await daemon.ok("start", ...names);
        await until("all containers have tried again", () => output().length === 2 * names.length);
        for (const line of output()) assert.match(line, /Read-only file system/);
      } finally {
        attack.kill("SIGKILL");
      }
    }));

  test("a container cannot hang the daemon with a 1 TB /etc/hosts locked by F_SETLEASE", () =>
    withDaemon(async (daemon) => {
      const attacker = createAttacker(daemon);
      const attack = `
        $SIG{IO} = "IGNORE"; # a lease that is asked back is kept
        my @held;
        for my $file ("/etc/hosts", "/etc/resolv.conf", "/etc/hostname") {
          truncate($file, 1e12);
          for my $kind (0, 1) { # F_RDLCK, F_WRLCK
            open(my $lease, "<", $file);
            fcntl($lease, 1024, $kind) and push(@held, $lease); # F_SETLEASE
          }
        }
        open(my $note, ">", "/shared/tried"); print $note "yes"; close($note);
        sleep 1000;`;
      await daemon.ok("run", "-d", "--name", "box", ...attacker.options, "perl", "-e", attack);
      await readShared(attacker, "tried");
      await assertRepairable(daemon);
      await assertUsable(daemon, attacker.options);
    }));

  test("the daemon can reclaim disk space after a container fills the disk through /etc/hosts", () =>
    withDaemon(
      async (daemon) => {
        const { options } = createAttacker(daemon);
        await daemon.ok("run", "-d", "--name", "box", ...options, "sleep", "1000");
        const { stderr } = await daemon.weft("exec", "box", "dd", "if=/dev/zero", "of=/etc/hosts", "bs=1M");
        assert.match(stderr, /No space left on device/);
        await assertRepairable(daemon);
        await assertUsable(daemon, options);
      },
      { root: "disk/root", prepare: mountDisk },
    ));

  test("a malicious /etc/passwd, such as a FIFO or a huge file, cannot hang the daemon", () =>
    withDaemon(async (daemon) => {
      const { options, secretFile } = createAttacker(daemon);
      const attacks = {
        fifo: "rm /etc/passwd; mkfifo /etc/passwd",
        endless: "truncate -s 1000000000000 /etc/passwd",
        outside: `rm /etc/passwd; ln -s /proc/1/root/../../..${secretFile} /etc/passwd`,
        held: `exec perl -e 'open($f, "<", "/etc/passwd"); fcntl($f, 1024, 1); $SIG{IO} = "IGNORE"; sleep 1000'`,
      };
      // Wait for every case, so that a failure does not tear down the daemon while other containers are
      // starting.
      const results = await Promise.allSettled(
        Object.entries(attacks).map(async ([name, attack]) => {
          const program = ["sh", "-c", `(${attack}) & sleep 1000`];
          await daemon.ok("run", "-d", "--name", name, ...options, ...program);
          for (const user of [[], ["-u", "ann"]]) {
            const { status, stderr } = await runTimed(daemon, "exec", ...user, name, "true");
            assert.match(`${status} ${stderr}`, /^0 |^125 weft: (cannot look up users|unable to find user)/);
          }
          const { status, stderr } = await runTimed(daemon, "restart", "-t", "0", name);
          assert.match(`${status} ${stderr}`, /^0 |^1 weft: cannot (look up users|use "\/etc\/passwd")/);
        }),
      );
      for (const result of results) if (result.status === "rejected") throw result.reason;
      await okTimed(daemon, "rm", "-f", "fifo", "endless");
      await okTimed(daemon, "down", ...daemon.dirs);
    }));
});

/** Asserts that `weft drift` reports and repairs the modified files of container `box`. */
async function assertRepairable(daemon: TestDaemon): Promise<void> {
  const { status, stdout } = await runTimed(daemon, "drift");
  assert.equal(status, 1);
  assert.match(stdout, /changed +file .*\/hosts/);
  assert.ok(stdout.length < 20_000, "the output is short");
  assert.match(await okTimed(daemon, "drift", "--repair"), /repaired file .*\/hosts/);
}

/** Asserts that other containers can start and that `box` can be stopped, started and removed. */
async function assertUsable(daemon: TestDaemon, options: readonly string[]): Promise<void> {
  await okTimed(daemon, "run", "--rm", ...options, "true");
  await okTimed(daemon, "stop", "-t", "0", "box");
  await okTimed(daemon, "start", "box");
  await okTimed(daemon, "rm", "-f", "box");
}

/** Mounts a small tmpfs for the daemon's root directory. */
function mountDisk({ dir }: TestDaemon): void {
  const disk = join(dir, "disk");
  mkdirSync(disk);
  execFileSync("mount", ["-t", "tmpfs", "-o", "size=16m", "tmpfs", disk]);
}
