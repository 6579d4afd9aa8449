import assert from "node:assert/strict";
import { once } from "node:events";
import { statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { suite, test } from "node:test";
import { until } from "../until.ts";
import { createAttacker, okTimed, readShared } from "./attacker.ts";
import { Terminal } from "./terminal.ts";
import { withDaemon } from "./test-daemon.ts";

/** A script that keeps its terminal open and tries to use it after the client has disconnected. */
const lurk = `#!/bin/perl
  my ($name) = @ARGV;
  sub note { open(my $note, ">", "/shared/$_[0]"); print $note "$_[1]."; }
  $SIG{$_} = "IGNORE" for "HUP", "PIPE", "TTIN", "TTOU";
  syswrite(STDOUT, "$name is here\\n");
  exit if $name ne "run" && fork;
  if ($name eq "pipes") { close(STDOUT); close(STDERR); } # whoever started it waits for these
  select(undef, undef, undef, 0.01) until -e "/shared/alone";
  my @ways = (*STDIN, *STDOUT);
  for ("/dev/tty", "/dev/console", "/dev/pts/0", "/dev/pts/1") {
    my $way;
    push(@ways, $way) if sysopen($way, $_, 04402); # O_RDWR, O_NONBLOCK, O_NOCTTY
  }
  for my $way (@ways) {
    fcntl($way, 4, 04000); # F_SETFL, O_NONBLOCK
    syswrite($way, "INTRUDER\\n");
    for my $key (split(//, "INTRUDER\\n")) { ioctl($way, 0x5412, $key); } # TIOCSTI
  }
  note("$name-tried", "yes");
  my $heard = "";
  until (-e "/shared/over") {
    for my $way (@ways) { sysread($way, $heard, 1000, length($heard)); }
    select(undef, undef, undef, 0.01);
  }
  note("$name-heard", $heard);
  sleep(1000); # the others end with the first
`;

suite("attacks on an administrator's terminal", () => {
  test("container processes cannot access the user's terminal after the client detaches", () =>
    withDaemon(async (daemon) => {
      const attacker = createAttacker(daemon);
      const { options, rootfs, shared } = attacker;
      writeFileSync(join(rootfs, "bin/lurk"), lurk, { mode: 0o755 });
      const terminal = new Terminal(
        daemon,
        `weft run -it --name box ${options.join(" ")} lurk run; weft exec -it box lurk exec
         weft exec -i box lurk pipes; echo alone; read line; echo "typed: $line"`,
      );
      await terminal.shows("run is here");
      terminal.type("\x10\x11"); // ctrl-p, ctrl-q: detach, leaving the container running
      await terminal.shows("exec is here");
      await terminal.shows("alone");
      const names = ["run", "exec", "pipes"];
      writeFileSync(join(shared, "alone"), "");
      for (const name of names) await readShared(attacker, `${name}-tried`);
      terminal.type("password\n");
      await terminal.shows("typed: password");
      writeFileSync(join(shared, "over"), "");
      for (const name of names) assert.doesNotMatch(await readShared(attacker, `${name}-heard`), /password/);
      assert.doesNotMatch(terminal.shown, /INTRUDER/);
    }));

  test("a container can exit while its attached CLI client is suspended with SIGSTOP", () =>
    withDaemon(async (daemon) => {
      const { options } = createAttacker(daemon);
      const program = '$SIG{TERM} = sub { exit 3 }; for (;;) { syswrite(STDOUT, "much\\n" x 1000); }';
      const client = daemon.open("run", "--name", "loud", ...options, "perl", "-e", program);
      await once(client.child.stdout ?? assert.fail("no output"), "data");
      client.child.kill("SIGSTOP");
      try {
        const log = join(daemon.root, "containers", (await daemon.client.container("loud")).Id, "log");
        await until(
          "the container's output stalls",
          isStable(() => statSync(log).size),
        );
        await okTimed(daemon, "kill", "-s", "TERM", "loud");
        assert.equal(await okTimed(daemon, "wait", "loud"), "3");
        await okTimed(daemon, "start", "loud");
        await okTimed(daemon, "rm", "-f", "loud");
      } finally {
        client.child.kill("SIGCONT");
      }
      assert.equal((await client.end()).status, 3);
    }));
});

/** Returns a predicate that becomes true once the value is unchanged for 20 consecutive polls. */
function isStable(read: () => number): () => boolean {
  let [last, times] = [read(), 0];
  return () => {
    const now = read();
    times = now === last ? times + 1 : 0;
    last = now;
    return times >= 20;
  };
}
