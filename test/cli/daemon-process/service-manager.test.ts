import assert from "node:assert/strict";
import path from "node:path";
import { test } from "node:test";
import { ServiceManager } from "../../../src/cli/daemon-process/service-manager.ts";
import { withDir } from "../../api/http-fixture.ts";
import { ClusterTime } from "../../cluster/simulation/cluster-time.ts";
import { DaemonLife } from "../../cluster/simulation/daemon-life.ts";
import { NotifySocket } from "../../support/notify-socket.ts";

for (const kind of ["path", "abstract name"]) {
  test(`sends sd_notify messages to NOTIFY_SOCKET (${kind})`, () =>
    withDir(async (dir) => {
      const address = kind === "path" ? path.join(dir, "notify") : `@weft-test-${process.pid}`;
      const socket = new NotifySocket(address);
      try {
        const env: Record<string, string> = { NOTIFY_SOCKET: address, PATH: "/bin" };
        const errors: string[] = [];
        const manager = await ServiceManager.of(env, (message) => errors.push(message));
        assert.deepEqual(env, { PATH: "/bin" }, "child processes must not inherit NOTIFY_SOCKET");
        manager.status("one\n  and two");
        manager.ready("serving");
        manager.stopping("ending");
        assert.deepEqual(socket.received(), [
          "STATUS=one; and two",
          "READY=1\nSTATUS=serving",
          "STOPPING=1\nSTATUS=ending",
        ]);
        assert.deepEqual(errors, []);
      } finally {
        socket.close();
      }
    }));
}

test("does not throw when NOTIFY_SOCKET is unset or unreachable", async () => {
  for (const [address, expected] of [
    [undefined, undefined],
    ["", undefined],
    ["/no/such/socket", "cannot notify the service manager: connect /no/such/socket: ENOENT"],
    ["@weft-nobody-listens", "cannot notify the service manager: connect @weft-nobody-listens: ECONNREFUSED"],
    ["vsock:2:1234", 'cannot notify the service manager: invalid Unix socket address "vsock:2:1234"'],
  ] as const) {
    const errors: string[] = [];
    const env = address === undefined ? {} : { NOTIFY_SOCKET: address };
    const manager = await ServiceManager.of(env, (message) => errors.push(message));
    manager.ready("serving");
    assert.deepEqual(errors, expected === undefined ? [] : [expected]);
  }
});

test("feeds the watchdog while probes succeed or fail, but not during a hang or shutdown", async (t) => {
  const socket = new NotifySocket(`@weft-watchdog-${process.pid}`);
  t.after(() => socket.close());
  const env = { NOTIFY_SOCKET: socket.address, WATCHDOG_USEC: "120000000", WATCHDOG_PID: "1" };
  const manager = await ServiceManager.of(env, assert.fail);
  assert.deepEqual(env, {});
  const time = new ClusterTime();
  const { clock } = new DaemonLife(time);
  const feedsWithin = async (ms: number) => {
    await time.run(ms);
    return socket.received().filter((message) => message === "WATCHDOG=1").length;
  };

  let probe = async () => {};
  const feeding = manager.feedWatchdog([async () => {}, () => probe()], clock);
  assert.equal(await feedsWithin(25_000), 3);
  probe = () => Promise.reject(new Error("disk full"));
  assert.equal(await feedsWithin(20_000), 2);
  probe = () => clock.sleep(200_000);
  assert.equal(await feedsWithin(200_000), 0);
  assert.equal(await feedsWithin(20_000), 1);
  manager.stopping("stopping");
  assert.equal(await feedsWithin(400_000), 0);
  await feeding;
});
