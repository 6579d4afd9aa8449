import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { test } from "node:test";
import { createSigningRequest } from "../../../src/cluster/certificates/index.ts";
import type { NodeInfo, RecordChanges } from "../../../src/cluster/protocol.ts";
import { joinCluster, type ManagerClient } from "../../../src/cluster/rpc/manager-client.ts";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import { type Id, newId, systemRandom } from "../../../src/core/index.ts";
import { newNode } from "../certificates/cluster-fixture.ts";
import { clientDeps, clientFor, front, heartbeat, join, nodeInfo, withManager } from "./manager-fixture.ts";

const hour = 3_600_000;

/** Opens the record stream and returns a function that waits for the next message. */
function subscribe(
  client: ManagerClient,
  signal = new AbortController().signal,
): () => Promise<RecordChanges> {
  const changes = client.records(signal)[Symbol.asyncIterator]();
  return async () => ((await changes.next()) as IteratorYieldResult<RecordChanges>).value; // endless stream
}

test("nodes that join with a token receive the cluster state and unique IP addresses", () =>
  withManager(async (server) => {
    const { manager } = server;
    const one = await join(server, 1);
    const two = await join(server, 2);
    const roles = manager.nodes().map(({ hostname, role }) => `${hostname} ${role}`);
    assert.deepEqual(roles.sort(), ["host1 worker", "host2 worker"]);
    const stop = new AbortController();
    const next = subscribe(one.client, stop.signal);
    const all = await next();
    assert.equal(all.Complete, true);
    // The CA key and join tokens are never sent to workers.
    assert.deepEqual(
      Object.keys(all.Records).sort(),
      ["fabric/settings", `nodes/${one.node}`, `nodes/${two.node}`].sort(),
    );

    const { id, subnets } = await manager.createNetwork(front);
    assert.deepEqual(Object.keys((await next()).Records), [`overlays/${id}`]);
    const request = {
      Subnet: String(subnets[0]?.subnet),
      Kept: [],
      Chosen: [],
      Count: 2,
      Recall: false,
      Revision: 0,
    };
    const given = await Promise.all(
      [one, two].map(({ client }) => client.call(managerRoutes.assignAddresses, request, id)),
    );
    assert.equal(new Set(given.flatMap(({ Addresses }) => Addresses)).size, 4);

    const assigned = new Set<string>();
    while (assigned.size < 3) for (const key of Object.keys((await next()).Records)) assigned.add(key);
    assert.ok(assigned.delete(`subscriptions/${one.node}/${id}`));
    assert.ok([...assigned].every((key) => key.startsWith(`assigned/${id}/`)));

    await two.client.call(managerRoutes.update, nodeInfo(2)); // unchanged, so not published
    await two.client.call(managerRoutes.heartbeat, { ...heartbeat, KeysRevision: 1 }); // not published to workers
    await two.client.call(managerRoutes.update, { ...nodeInfo(2), Address: "192.0.2.22" });
    assert.deepEqual(Object.keys((await next()).Records), [`nodes/${two.node}`]);
    for (const [i, { client }] of [one, two].entries())
      await client.call(
        managerRoutes.assignAddresses,
        { ...request, Count: 0, Revision: given[i]?.Revision ?? 0 },
        id,
      );
    await manager.removeNetwork(id);
    while ((await next()).Records[`overlays/${id}`] !== null);
    await assert.rejects(one.client.call(managerRoutes.assignAddresses, request, id), {
      code: "NETWORK_NOT_FOUND",
    });
    stop.abort();
  }));

test("a removed node stays locked out even after a manager restart", () =>
  withManager(async (server) => {
    const { manager } = server;
    const member = await join(server, 1);
    const { node, client } = member;
    const { id } = await manager.createNetwork({ ...front, subnets: [{ subnet: "10.1.0.0/30" }] });
    const request = { Subnet: "10.1.0.0/30", Kept: [], Chosen: [], Count: 2, Recall: false, Revision: 0 };
    await client.call(managerRoutes.assignAddresses, request, id);
    const next = subscribe(client);
    await next();
    await manager.removeNode(node);
    assert.equal(await next(), undefined); // the stream is closed
    await assert.rejects(client.call(managerRoutes.update, nodeInfo(1)), { code: "NODE_REMOVED" });
    const { request: signingRequest } = await createSigningRequest();
    await assert.rejects(client.call(managerRoutes.renew, { SigningRequest: signingRequest }), {
      code: "NODE_REMOVED",
    });

    const restarted = await server.restart();
    const returned = clientFor(restarted.address, member);
    await assert.rejects(returned.call(managerRoutes.update, nodeInfo(1)), { code: "NODE_REMOVED" });
    await assert.rejects(subscribe(returned)(), { code: "NODE_REMOVED" });
    assert.match(restarted.log[0] ?? "", /^rejected request: node .* was removed from the cluster\. /);
    const given = await (await join(restarted, 2)).client.call(managerRoutes.assignAddresses, request, id);
    assert.equal(given.Addresses.length, 2);
  }));

test("tells the remaining nodes to stop trusting a removed manager", () =>
  withManager(async (server) => {
    const { address, manager } = server;
    const previous = await joinCluster(
      clientDeps,
      address,
      manager.authority.joinToken("manager"),
      nodeInfo(1),
    );
    const { client } = await join(server, 2);
    const next = subscribe(client);
    await next();
    await manager.removeNode(previous.node);
    const expected = { [`nodes/${previous.node}`]: null, [`removed-managers/${previous.node}`]: true };
    assert.deepEqual((await next()).Records, expected);
    assert.equal((await subscribe(client)()).Records[`removed-managers/${previous.node}`], true);
  }));

test("denies access to a host whose join token has been rotated", () =>
  withManager(async (server) => {
    const { address, manager } = server;
    const token = manager.authority.joinToken("worker");
    const { request } = await createSigningRequest();
    const early = manager.authority.join(token, { SigningRequest: request, Node: nodeInfo(1) }); // races with rotation
    await manager.authority.rotateToken("worker");
    await assert.rejects(early, { code: "JOIN_TOKEN_REJECTED" });
    await assert.rejects(joinCluster(clientDeps, address, token, nodeInfo(1)), {
      code: "JOIN_TOKEN_REJECTED",
    });
    await join(server, 1);
  }));

test("reports PORT_IN_USE when the manager port is taken", () =>
  withManager(({ address }) =>
    assert.rejects(
      withManager(async () => {}, address),
      { code: "PORT_IN_USE", message: /^port \d+ on 127\.0\.0\.1 is in use by another process/ },
    ),
  ));

test("a manager serves its renewed certificate without dropping open connections", () =>
  withManager(async (server) => {
    const { manager, address, ca } = server;
    const member = await join(server, 1);
    const next = subscribe(member.client);
    await next();
    const renewed = await newNode(ca, "manager");
    server.server.useCredentials(renewed);
    const rejecting = clientFor(address, member, (id) => id === renewed.id);
    await assert.rejects(rejecting.call(managerRoutes.update, nodeInfo(1)), { code: "NOT_A_MANAGER" });
    await manager.createNetwork(front);
    assert.equal((await next()).Complete, false);
  }));

test("rejects and logs a worker's request for an etcd certificate", () =>
  withManager(async (server) => {
    const { client } = await join(server, 1);
    await assert.rejects(
      client.call(managerRoutes.certifyEtcd, { SigningRequest: (await createSigningRequest()).request }),
      {
        code: "NOT_A_MANAGER",
      },
    );
    assert.equal(server.log.length, 1);
    await assert.rejects(client.call(managerRoutes.copyProgress, { Revision: 1 }), { code: "NOT_A_MANAGER" });
  }));

test("updated address pools and certificate expiry apply to new networks and certificates", () =>
  withManager(async (server) => {
    const { manager } = server;
    const before = manager.info();
    const { client } = await join(server, 1);
    const pools = [{ base: "10.50.0.0/16", size: 26 }];
    await manager.update({ pools });
    await manager.update({ certificateExpiry: hour });
    assert.deepEqual(manager.info(), { ...before, pools, certificateExpiry: hour });
    assert.equal((await manager.createNetwork(front)).subnets[0]?.subnet, "10.50.0.0/26");
    const renewed = await client.call(managerRoutes.renew, {
      SigningRequest: (await createSigningRequest()).request,
    });
    for (const certificate of [renewed.Certificate, (await join(server, 2)).credentials.certificate]) {
      const left = Date.parse(new X509Certificate(certificate).validTo) - Date.now();
      assert.ok(left <= hour && left > hour / 2, `${left} ms`);
    }

    const now = manager.info();
    for (const [settings, message] of [
      [{ certificateExpiry: hour - 1 }, /must be between 1 and 175200 hours$/],
      [{ certificateExpiry: Number.NaN }, /^invalid certificate expiry of NaN hours/],
      [{ pools: [{ base: "10.0.0.0/8", size: 7 }], certificateExpiry: 2 * hour }, /smaller prefix/],
    ] as const)
      await assert.rejects(manager.update(settings), { message });
    assert.deepEqual(manager.info(), now);
  }));

test("node-reported info and operator updates do not overwrite each other", () =>
  withManager(async ({ manager, ...server }) => {
    const { node, client } = await join({ manager, ...server }, 1);
    await Promise.all([
      client.call(managerRoutes.update, { ...nodeInfo(1), Version: "renamed" }),
      manager.updateNode(node, { availability: "drain", labels: { rack: "1", disk: "ssd" } }),
      client.call(managerRoutes.update, { ...nodeInfo(1), Version: "again" }),
      manager.updateNode(node, { labels: { rack: "2" }, removedLabels: ["disk"] }),
    ]);
    const [{ version, availability, labels } = assert.fail()] = manager.nodes();
    assert.match(version, /^(renamed|again)$/);
    assert.deepEqual([availability, labels], ["drain", { rack: "2" }]);
    await assert.rejects(manager.updateNode(node, { availability: "active", removedLabels: ["disk"] }), {
      message: "key disk doesn't exist in node's labels",
    });
    assert.equal(manager.nodes()[0]?.availability, "drain");
    const unknown: Id = newId(systemRandom);
    await assert.rejects(manager.updateNode(unknown, {}), { code: "NODE_REMOVED" });
  }));

test("accepts joins from nodes one version older or newer", () =>
  withManager(async ({ manager, address }) => {
    // An older node omits its version, and a newer one sends fields this manager does not know.
    const { Version: _, ...older } = nodeInfo(1);
    const newer = { ...nodeInfo(2), Version: "9", Color: "blue", Role: "manager" };
    for (const node of [older as NodeInfo, newer])
      await joinCluster(clientDeps, address, manager.authority.joinToken("worker"), node);
    assert.deepEqual(
      manager
        .nodes()
        .map(({ version }) => version)
        .sort(),
      ["", "9"],
    );
    assert.ok(manager.nodes().every(({ role }) => role === "worker"));
  }));
