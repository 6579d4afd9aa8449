import assert from "node:assert/strict";
import { test } from "node:test";
import { RpcConnection, type RpcRequest } from "../../../src/cluster/rpc/connection.ts";
import { type DialOptions, dialManager } from "../../../src/cluster/rpc/dial.ts";
import { joinCluster, ManagerClient } from "../../../src/cluster/rpc/manager-client.ts";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import { WeftError } from "../../../src/core/index.ts";
import { TestClock } from "../../network/cnm/deterministic.ts";
import { withNetns } from "../../support/netns-fixture.ts";
import {
  clientDeps,
  clientFor,
  join,
  nodeInfo,
  type TestManager,
  withManager,
} from "../manager/manager-fixture.ts";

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

test("stops waiting for a manager once its host drops packets, but not while it is slow", (t) =>
  withNetns(1, async ([host]) => {
    host.exec("ip", "link", "set", "lo", "up");
    const work = async ({ manager, address }: TestManager) => {
      const { authority } = manager;
      const deps = { ...clientDeps, dial: (options: DialOptions) => host.run(() => dialManager(options)) };
      const member = await joinCluster(deps, address, authority.joinToken("worker"), nodeInfo(1));
      const client = new ManagerClient({
        ...deps,
        address,
        member,
        isRemoved: () => false,
        heartbeatTimeout: 80_000,
      });
      t.mock.method(manager, "updateNodeInfo", () => new Promise(() => {}));
      const write = () => client.call(managerRoutes.update, nodeInfo(1)).catch(() => "failed");
      await client.call(managerRoutes.status);

      let checks = 0;
      const slow = write();
      await client.waitFor(slow, () => ++checks < 3);
      assert.equal(checks, 3);

      host.exec(
        "nft",
        "add table ip cut; add chain ip cut in { type filter hook input priority 0; policy drop; }",
      );
      const lost = write();
      assert.equal(await client.waitFor(lost, () => true), undefined);
      host.exec("nft", "delete table ip cut");
      return [slow, lost];
    };
    let pending: readonly Promise<unknown>[] = [];
    await withManager(
      async (server) => {
        pending = await work(server);
      },
      {},
      host,
    );
    await Promise.all(pending);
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

for (const [offset, advice] of [
  [1, /Upgrade weft on the managers/],
  [-1, /Upgrade weft on the node/],
] as const)
  test(`a manager rejects joins and calls with ${offset > 0 ? "a newer" : "an older"} protocol version`, (t) =>
    withManager(async (server) => {
      const client = clientFor(server.address, await join(server, 1));
      const nodes = server.manager.nodes().length;
      const { call } = RpcConnection.prototype;
      t.mock.method(
        RpcConnection.prototype,
        "call",
        function (this: RpcConnection, request: RpcRequest, signal: AbortSignal) {
          return call.call(
            this,
            { ...request, protocol: request.protocol && request.protocol + offset },
            signal,
          );
        },
      );
      const expected = { code: "INCOMPATIBLE_PEER", message: advice };
      await assert.rejects(join(server, 2), expected);
      await assert.rejects(client.call(managerRoutes.addressesReported), expected);
      assert.equal((await client.call(managerRoutes.status)).HasQuorum, true, "a frozen route works");
      await assert.rejects(client.call(managerRoutes.addressesReported), expected); // a retry must not skip the check
      await assert.rejects(
        client.openReverse(() => assert.fail()),
        expected,
      );
      assert.equal(server.manager.nodes().length, nodes);
    }));

test("sends only frozen requests to a manager that rejected its protocol, until that manager is upgraded", (t) =>
  withManager(async (server) => {
    const client = clientFor(server.address, await join(server, 1));
    const sent: string[] = [];
    const older = t.mock.method(RpcConnection.prototype, "call", async ({ name, protocol }: RpcRequest) => {
      sent.push(name);
      if (protocol === undefined) return { HasQuorum: true, Restored: 0 };
      throw new WeftError("INCOMPATIBLE_PEER", "upgrade the managers");
    });
    const report = () => client.call(managerRoutes.addressesReported);
    for (let attempt = 0; attempt < 3; attempt++)
      await assert.rejects(report(), { code: "INCOMPATIBLE_PEER" });
    assert.deepEqual(sent, [managerRoutes.addressesReported.name, "status", "status"]);
    older.mock.restore();
    await report();
  }));
