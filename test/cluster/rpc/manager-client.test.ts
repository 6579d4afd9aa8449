import assert from "node:assert/strict";
import { test } from "node:test";
import { dialManager } from "../../../src/cluster/rpc/dial.ts";
import { ManagerClient } from "../../../src/cluster/rpc/manager-client.ts";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import { TestClock } from "../../network/cnm/deterministic.ts";
import { clientFor, join, nodeInfo, withManager } from "../manager/manager-fixture.ts";

test("a timed-out call keeps its connection and doubles the next timeout", (t) =>
  withManager(async (server) => {
    const { manager, address } = server;
    const [clock, dial, member] = [new TestClock(), t.mock.fn(dialManager), await join(server, 1)];
    const client = new ManagerClient({
      address,
      member,
      clock,
      dial,
      isRemoved: () => false,
      heartbeatTimeout: 8000,
    });
    for (const seconds of [10, 20, 40]) {
      t.mock.method(manager, "updateNodeInfo", () => {
        clock.pass(seconds * 1000);
        clock.wakeAll();
        return new Promise(() => {});
      });
      await assert.rejects(client.call(managerRoutes.update, nodeInfo(1)), {
        code: "MANAGER_UNREACHABLE",
        message: new RegExp(`within ${seconds}s`),
      });
    }
    await client.call(managerRoutes.status);
    assert.equal(dial.mock.callCount(), 1);
  }));

for (const host of ["127.0.0.1", "localhost"])
  test(`connects to a manager at ${host}, and reports a refused connection once it stops`, () =>
    withManager(async (server) => {
      const client = clientFor({ ...server.address, host }, await join(server, 1));
      await client.call(managerRoutes.status);
      server.server.close();
      await assert.rejects(client.call(managerRoutes.status), {
        code: "MANAGER_UNREACHABLE",
        message: /ECONNREFUSED/,
      });
    }));
