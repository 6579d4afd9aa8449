import assert from "node:assert/strict";
import path from "node:path";
import { test } from "node:test";
import { ServiceManager } from "../../../src/cli/daemon-process/service-manager.ts";
import { withDir } from "../../api/http-fixture.ts";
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
