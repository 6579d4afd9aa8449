import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { copyFileSync, existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { suite, test } from "node:test";
import { chooseBinaries } from "../../../src/containers/runtime/binaries.ts";
import { isUnified } from "../../../src/containers/runtime/cgroups.ts";
import { hideCrun } from "../../support/peers/crun.ts";
import { findProgram } from "../../support/peers/programs.ts";
import { type Attacker, addLibraries, createAttacker, readShared } from "./attacker.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

/** A command that tries to read the host's secret by path traversal from the working directory. */
const readByTraversal = ({ secretFile }: Attacker) => ["cat", `../../../../../../../..${secretFile}`];

suite("attacks on the OCI runtime", () => {
  // CVE-2024-21626: the runtime may leak a file descriptor for a host directory into the container.
  test("a symlinked working directory or executable cannot escape to the host", () =>
    withDaemon(async (daemon) => {
      const attacker = createAttacker(daemon);
      const descriptors = Array.from({ length: 8 }, (_, i) => `/proc/self/fd/${i + 3}`);
      const links = [...descriptors, "/proc/thread-self/root", "/proc/self/exe"];
      for (const [i, target] of links.entries()) symlinkSync(target, join(attacker.rootfs, `link${i}`));
      await daemon.ok("run", "-d", "--name", "box", ...attacker.options, "sleep", "1000");
      const output = await Promise.all([
        ...links.map((_, i) => daemon.weft("exec", "-w", `/link${i}`, "box", ...readByTraversal(attacker))),
        ...[4, 8, 9].map((i) =>
          daemon.weft("exec", "box", `/link${i}${findProgram("cat")}`, attacker.secretFile),
        ),
        daemon.weft("run", "--rm", ...attacker.options, "-w", "/link4", ...readByTraversal(attacker)),
      ]);
      for (const { stdout } of output) assert.equal(stdout, "");
    }));

  test("a container cannot reach host files by swapping its working directory for a symlink during exec", () =>
    withDaemon(async (daemon) => {
      const attacker = createAttacker(daemon);
      const attack = `
        sub note { open(my $note, ">>", "/shared/$_[0]"); print $note "$_[1]\\n"; }
        mkdir("/work");
        for (my $i = 0; ; $i++) {
          symlink("/proc/self/fd/" . (3 + $i % 8), "/link");
          rename("/work", "/aside"); rename("/link", "/work");
          opendir(my $processes, "/proc");
          for my $pid (grep { /^[0-9]+$/ && $_ != $$ } readdir $processes) {
            $met{$pid}++ or note("met", $pid);
            for my $way ("root", "cwd", map { "fd/$_" } 3 .. 10) {
              note("reached", $way) if -e "/proc/$pid/$way/../../../../../../../..$ARGV[0]";
            }
          }
          select(undef, undef, undef, 0.001);
          unlink("/work"); rename("/aside", "/work");
        }`;
      const { options, secretFile, shared } = attacker;
      await daemon.ok("run", "-d", "--name", "box", ...options, "perl", "-e", attack, secretFile);
      const starts = Array.from({ length: 6 }, () =>
        daemon.weft("exec", "-w", "/work", "box", ...readByTraversal(attacker)),
      );
      for (const { stdout } of await Promise.all(starts)) assert.equal(stdout, "");
      assert.notEqual(await readShared(attacker, "met"), "");
      assert.ok(!existsSync(join(shared, "reached")));
    }));

  // CVE-2019-5736: a script can make the kernel run the runtime binary as its interpreter.
  test("a container cannot overwrite the runtime binary during exec", () =>
    withRuntimeCopy(async (daemon, runtime) => {
      const attacker = createAttacker(daemon);
      const before = readFileSync(runtime);
      addLibraries(attacker.rootfs, runtime);
      execFileSync("mkfifo", [join(attacker.shared, "hold")]); // blocks runc until the attack finds it
      const script = "#!/proc/self/exe --log=/shared/hold\n";
      writeFileSync(join(attacker.rootfs, "bin/victim"), script, { mode: 0o755 });
      const attack = `
        my %own = map { (stat)[1] => 1 } "/bin/busybox", "/bin/perl";
        my ($program, $pid);
        until ($program) {
          opendir(my $processes, "/proc");
          for (grep { /^[0-9]+$/ } readdir $processes) {
            open(my $found, "<", "/proc/$_/exe") or next;
            ($program, $pid) = ($found, $_) unless $own{(stat $found)[1]};
          }
        }
        kill "KILL", $pid;
        select(undef, undef, undef, 0.01) while readlink("/proc/$pid/exe"); # what runs cannot be written to
        my $opened = open(my $target, ">>", "/proc/self/fd/" . fileno($program));
        syswrite($target, "overwritten") if $opened;
        open(my $note, ">", "/shared/overwriting"); print $note $opened ? "done" : "refused: $!"; close($note);
        sleep 1000;`;
      await daemon.ok("run", "-d", "--name", "box", ...attacker.options, "perl", "-e", attack);
      const exec = daemon.weft("exec", "box", "victim");
      assert.match(await readShared(attacker, "overwriting"), /^refused/);
      assert.notEqual((await exec).status, 0);
      assert.ok(readFileSync(runtime).equals(before), "the runtime binary is unchanged");
    }));

  test("a container cannot signal host processes or make exec report the wrong exit code", () =>
    withDaemon(async (daemon) => {
      const attacker = createAttacker(daemon);
      const bystander = spawn("sleep", ["1000"], { stdio: "ignore" });
      try {
        const attack = `
          for (;;) {
            my $signal = -e "/shared/deadly" ? "USR1" : "URG";
            kill $signal, -1, map { ($_, -$_) } @ARGV;
            select(undef, undef, undef, 0.001);
          }`;
        const others = [bystander.pid, daemon.pid, process.pid].map(String);
        const { options, shared } = attacker;
        await daemon.ok("run", "-d", "--name", "box", ...options, "perl", "-e", attack, ...others);
        const program = ["sh", "-c", "trap '' USR1; kill -USR1 0; echo ran; exit 7"];
        const runSome = () => Promise.all([1, 2, 3].map(() => daemon.weft("exec", "box", ...program)));
        for (const { status, stdout } of await runSome()) assert.deepEqual([status, stdout], [7, "ran\n"]);
        writeFileSync(join(shared, "deadly"), "");
        const { runtime } = await chooseBinaries({}, isUnified());
        const killedCodes = runtime.endsWith("/crun") ? [125, 138, 255] : [125, 138];
        // Root in the container can kill an exec process even before it starts. `exec` must report the kill.
        for (const { status, stdout } of await runSome())
          assert.ok(
            stdout === "ran\n" ? status === 7 : killedCodes.some((code) => code === status),
            `${status} ${stdout}`,
          );
        assert.equal((await daemon.weft("run", "--rm", ...options, ...program)).status, 7);
        assert.deepEqual([bystander.exitCode, bystander.signalCode], [null, null]);
      } finally {
        bystander.kill("SIGKILL");
      }
    }));

  test("a container cannot access host keyrings or devices, even with host networking", () =>
    withDaemon(async (daemon) => {
      const { options } = createAttacker(daemon);
      const calls = process.arch === "arm64" ? [217, 218, 219] : [248, 249, 250]; // add_key, request_key, keyctl
      const attack = `
        my ($type, $name, $key) = ("user", "name", "key");
        syscall($ARGV[0], $type, $name, $key, 3, -4) < 0 and print "$!\\n"; # KEY_SPEC_USER_KEYRING
        syscall($ARGV[1], $type, $name, 0, -4) < 0 and print "$!\\n";
        syscall($ARGV[2], 0, -4, 1) < 0 and print "$!\\n"; # KEYCTL_GET_KEYRING_ID
        system("mknod", "/log", "c", 1, 11); # /dev/kmsg
        open(my $log, ">", "/log") or print "$!\\n";
        utime(undef, undef, "/sys/kernel") or print "$!\\n";`;
      const args = ["perl", "-e", attack, ...calls.map(String)];
      const output = await daemon.ok("run", "--rm", "--network", "host", ...options, ...args);
      const denied = "Operation not permitted";
      assert.deepEqual(output.split("\n"), [denied, denied, denied, denied, "Read-only file system"]);
    }));
});

/** Runs `work` with a daemon that uses a copy of runc, so an attack cannot damage the real binary. */
async function withRuntimeCopy(work: (daemon: TestDaemon, runtime: string) => Promise<void>): Promise<void> {
  const { PATH } = process.env;
  let runtime = "";
  const prepare = ({ dir }: TestDaemon) => {
    mkdirSync(join(dir, "bin"));
    hideCrun(join(dir, "bin"));
    runtime = join(dir, "bin/runc");
    copyFileSync(findProgram("runc"), runtime);
    process.env.PATH = [join(dir, "bin"), PATH].join(delimiter);
  };
  try {
    await withDaemon((daemon) => work(daemon, runtime), { prepare });
  } finally {
    process.env.PATH = PATH;
  }
}
