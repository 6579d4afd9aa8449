import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { suite, test } from "node:test";
import type { Event } from "../../../src/api/index.ts";
import { isWeftError } from "../../../src/core/index.ts";
import { until } from "../until.ts";
import { hostAddresses, joinToHost } from "../uplink.ts";
import { startTicksOf } from "./daemon-processes.ts";
import { EchoClient, echoServer } from "./echo-client.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

/** Returns each container's process, networks and ports, which must survive a daemon restart. */
async function snapshot({ client }: TestDaemon) {
  const sandboxes = await client.containers({ all: true });
  const details = await Promise.all(sandboxes.map(({ Id }) => client.container(Id)));
  return details.map(({ Name, State, Networks, Ports, SandboxKey }) => ({
    Name,
    Pid: State.Pid,
    startTicks: startTicksOf(State.Pid),
    Networks,
    Ports,
    SandboxKey,
  }));
}

async function events({ client }: TestDaemon, since: string | undefined, count: number): Promise<Event[]> {
  const found: Event[] = [];
  try {
    for await (const event of client.events({ since })) if (found.push(event) === count) break;
  } catch (error) {
    if (!isWeftError(error, "RESPONSE_LOST")) throw error;
  }
  return found;
}

suite("daemon restart", () => {
  for (const signal of ["SIGTERM", "SIGKILL"] as const)
    test(`keeps containers, addresses, ports and connections across a restart after ${signal}`, () =>
      withDaemon(
        async (daemon) => {
          await daemon.ok("network", "create", "--ipv6", "back");
          await daemon.ok(
            ..."run -d --name echo --network back -p 7000:7000 --rootfs /".split(" "),
            ...echoServer(7000),
          );
          await daemon.ok(..."run -d --name other -p 53/udp --rootfs / busybox sleep 1000".split(" "));
          await daemon.ok("network", "connect", "back", "other");
          await until(
            "the server is listening",
            async () =>
              (await daemon.weft("exec", "echo", "busybox", "nc", "-w", "2", "127.0.0.1", "7000")).status ===
              0,
          );
          const echo = new EchoClient(daemon.outside, hostAddresses.ipv4, 7000);
          await echo.roundTrip();
          const before = await snapshot(daemon);

          await daemon.kill(signal);
          await echo.roundTrip();
          await daemon.start();
          await echo.roundTrip();
          assert.deepEqual(await snapshot(daemon), before);
          assert.deepEqual(await daemon.client.drift(), []);
          const another = new EchoClient(daemon.outside, hostAddresses.ipv4, 7000);
          await another.roundTrip();
          assert.equal(
            (await daemon.weft("exec", "other", "busybox", "ping", "-c1", "-w5", "echo")).status,
            0,
          );
          assert.equal(await daemon.ok("stop", "-t", "1", "echo"), "echo");
          for (const one of [echo, another]) one.end();
        },
        { prepare: joinToHost },
      ));

  test("a foreground container still returns its exit code after a daemon restart", () =>
    withDaemon(async (daemon) => {
      const running = daemon.open(
        ..."run -i --name front --rootfs / busybox sh -c".split(" "),
        "read x; exit 5",
      );
      await until("the container is running", async () => {
        const listed = await daemon.client.containers();
        return listed.some(({ Name, State }) => Name === "front" && State === "running");
      });
      await daemon.kill();
      await daemon.start();
      assert.equal((await daemon.client.container("front")).State.Status, "running");
      assert.equal((await running.end("go on\n")).status, 5);
      assert.equal((await daemon.client.container("front")).State.ExitCode, 5);
    }));

  test("applies restart policies to containers that exited while the daemon was down", () =>
    withDaemon(async (daemon) => {
      await daemon.ok("run", "-d", "--name", "once", "--rootfs", "/", "busybox", "sleep", "1000");
      await daemon.ok("run", "-d", "--name", "gone", "--rm", "--rootfs", "/", "busybox", "sleep", "1000");
      await daemon.ok(..."run -d --name lasting --restart always --rootfs / busybox sleep 1000".split(" "));
      const pids = (await snapshot(daemon)).map(({ Pid }) => Pid);
      await daemon.kill();
      for (const pid of pids) process.kill(pid, "SIGKILL");
      await until("the processes have exited", () => !pids.some((pid) => existsSync(`/proc/${pid}`)));
      await daemon.start();
      await until(
        "the container is running again",
        async () => (await daemon.client.container("lasting")).State.Running,
      );
      const { Status, ExitCode } = (await daemon.client.container("once")).State;
      assert.deepEqual({ Status, ExitCode }, { Status: "exited", ExitCode: 137 });
      assert.match(await daemon.ok("ps", "-a"), /Exited \(137\).* once/);
      await assert.rejects(daemon.client.container("gone"), { code: "CONTAINER_NOT_FOUND" });
    }));

  test("a client can resume the event stream without gaps", () =>
    withDaemon(async (daemon) => {
      const following = events(daemon, "0", Number.POSITIVE_INFINITY);
      await daemon.client.createNetwork({ Name: "one" });
      await daemon.client.createNetwork({ Name: "two" });
      const all = await events(daemon, "0", 3);
      const [, , two] = all;
      assert.deepEqual(all.map(({ Action, Actor }) => `${Action} ${Actor.Name}`).slice(1), [
        "create one",
        "create two",
      ]);
      const [, one] = all;
      assert.deepEqual(
        (await events(daemon, one?.Id, 1)).map(({ Id }) => Id),
        [two?.Id],
      );
      await daemon.kill();
      assert.deepEqual(
        (await following).map(({ Id }) => Id),
        all.map(({ Id }) => Id),
      );
      await daemon.start();
      await daemon.client.createNetwork({ Name: "three" });
      const rest = await events(daemon, two?.Id, 2);
      assert.deepEqual(
        rest.map(({ Action }) => Action),
        ["start", "create"],
      );
    }));
});
