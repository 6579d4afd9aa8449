import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { test } from "node:test";
import { createSigningRequest, serverTls } from "../../../src/cluster/identity/index.ts";
import { managerRoutes } from "../../../src/cluster/manager/routes.ts";
import { joinCluster, ManagerClient } from "../../../src/cluster/node/manager-client.ts";
import type { NodeFacts, RecordChanges } from "../../../src/cluster/protocol.ts";
import { type Id, newId, systemRandom } from "../../../src/core/index.ts";
import { newNode } from "../identity/cluster-fixture.ts";
import { facts, front, heartbeat, isRemoved, join, withManager } from "./manager-fixture.ts";

const hour = 3_600_000;

/** Returns a function that waits for the next message of a manager. */
function follow(client: ManagerClient, signal = new AbortController().signal): () => Promise<RecordChanges> {
  const changes = client.records(signal)[Symbol.asyncIterator]();
  return async () => ((await changes.next()) as IteratorYieldResult<RecordChanges>).value; // it does not end
}

test("nodes join by a token, follow the records, and get addresses that no other node has", () =>
  withManager(async (server) => {
    const { manager } = server;
    const one = await join(server, 1);
    const two = await join(server, 2);
    const roles = manager.nodes().map(({ hostname, role }) => `${hostname} ${role}`);
    assert.deepEqual(roles.sort(), ["host1 worker", "host2 worker"]);
    const stop = new AbortController();
    const next = follow(one.client, stop.signal);
    const all = await next();
    assert.equal(all.Complete, true);
    // Neither the CA's key nor the tokens leave the managers.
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

    await two.client.call(managerRoutes.update, facts(2)); // nothing new, so nobody is told
    await two.client.call(managerRoutes.heartbeat, { ...heartbeat, KeysRevision: 1 }); // only the managers need to know
    await two.client.call(managerRoutes.update, { ...facts(2), Address: "192.0.2.22" });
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

test("a removed node is cut off and refused, also by a new manager, and its addresses become free", () =>
  withManager(async (server) => {
    const { manager } = server;
    const { node, credentials, client } = await join(server, 1);
    const { id } = await manager.createNetwork({ ...front, subnets: [{ subnet: "10.1.0.0/30" }] });
    const request = { Subnet: "10.1.0.0/30", Kept: [], Chosen: [], Count: 2, Recall: false, Revision: 0 };
    await client.call(managerRoutes.assignAddresses, request, id);
    const next = follow(client);
    await next();
    await manager.removeNode(node);
    assert.equal(await next(), undefined); // the stream has ended
    await assert.rejects(client.call(managerRoutes.update, facts(1)), { code: "NODE_REMOVED" });
    const { request: signingRequest } = await createSigningRequest();
    await assert.rejects(client.call(managerRoutes.renew, { SigningRequest: signingRequest }), {
      code: "NODE_REMOVED",
    });

    const restarted = await server.restart();
    const returned = new ManagerClient(restarted.address, credentials, isRemoved);
    await assert.rejects(returned.call(managerRoutes.update, facts(1)), { code: "NODE_REMOVED" });
    await assert.rejects(follow(returned)(), { code: "NODE_REMOVED" });
    assert.match(restarted.log[0] ?? "", /^a machine was refused: node .* was removed from the cluster: /);
    const given = await (await join(restarted, 2)).client.call(managerRoutes.assignAddresses, request, id);
    assert.equal(given.Addresses.length, 2);
  }));

test("all nodes learn which managers were removed, and so can refuse them", () =>
  withManager(async (server) => {
    const { address, manager } = server;
    const former = await joinCluster(address, manager.authority.joinToken("manager"), facts(1));
    const { client } = await join(server, 2);
    const next = follow(client);
    await next();
    await manager.removeNode(former.node);
    const expected = { [`nodes/${former.node}`]: null, [`removed-managers/${former.node}`]: true };
    assert.deepEqual((await next()).Records, expected);
    assert.equal((await follow(client)()).Records[`removed-managers/${former.node}`], true);
  }));

test("a replaced token is refused, and so is every request of a machine that has not joined", () =>
  withManager(async (server) => {
    const { address, manager } = server;
    const token = manager.authority.joinToken("worker");
    const { request } = await createSigningRequest();
    const early = manager.authority.join(token, { SigningRequest: request, Node: facts(1) }); // is not ready in time
    await manager.authority.rotateToken("worker");
    await assert.rejects(early, { code: "JOIN_TOKEN_REJECTED" });
    await assert.rejects(joinCluster(address, token, facts(1)), { code: "JOIN_TOKEN_REJECTED" });
    const { credentials } = await join(server, 1);
    const { ca } = credentials;
    const stranger = new ManagerClient(address, { ca } as typeof credentials, isRemoved); // it has no certificate
    await assert.rejects(stranger.call(managerRoutes.update, facts(1)), { code: "CERTIFICATE_REJECTED" });
    await assert.rejects(follow(stranger)(), { code: "CERTIFICATE_REJECTED" });
  }));

test("a manager says so if another program has its port", () =>
  withManager(({ address }) =>
    assert.rejects(
      withManager(async () => {}, address),
      { code: "PORT_IN_USE", message: /^another program uses port \d+ at 127\.0\.0\.1/ },
    ),
  ));

test("a manager uses its renewed certificate, and open connections stay", () =>
  withManager(async (server) => {
    const { manager, address, ca } = server;
    const { client } = await join(server, 1);
    const next = follow(client);
    await next();
    const renewed = await newNode(ca, "manager");
    server.server.setTls(serverTls(renewed));
    const refusing = new ManagerClient(address, renewed, (id) => id === renewed.id);
    await assert.rejects(refusing.call(managerRoutes.update, facts(1)), { code: "NOT_A_MANAGER" });
    await manager.createNetwork(front);
    assert.equal((await next()).Complete, false);
  }));

test("a worker gets no certificate for etcd, and the refusal is logged", () =>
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

test("settings change what comes later: the subnets of new networks and the lifetime of new certificates", () =>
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
      [{ certificateExpiry: hour - 1 }, /it should be from 1 to 175200$/],
      [{ certificateExpiry: Number.NaN }, /^invalid certificate expiry of NaN hours/],
      [{ pools: [{ base: "10.0.0.0/8", size: 7 }], certificateExpiry: 2 * hour }, /smaller prefix/],
    ] as const)
      await assert.rejects(manager.update(settings), { message });
    assert.deepEqual(manager.info(), now);
  }));

test("what a node says and what users set about it do not replace each other", () =>
  withManager(async ({ manager, ...server }) => {
    const { node, client } = await join({ manager, ...server }, 1);
    await Promise.all([
      client.call(managerRoutes.update, { ...facts(1), Version: "renamed" }),
      manager.updateNode(node, { availability: "drain", labels: { rack: "1", disk: "ssd" } }),
      client.call(managerRoutes.update, { ...facts(1), Version: "again" }),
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

test("a manager and a node of neighbouring versions understand each other", () =>
  withManager(async ({ manager, address }) => {
    // An older node does not say its version, and a newer one says more than this manager knows.
    const { Version: _, ...older } = facts(1);
    const newer = { ...facts(2), Version: "9", Colour: "blue", Role: "manager" };
    for (const node of [older as NodeFacts, newer])
      await joinCluster(address, manager.authority.joinToken("worker"), node);
    assert.deepEqual(
      manager
        .nodes()
        .map(({ version }) => version)
        .sort(),
      ["", "9"],
    );
    assert.ok(manager.nodes().every(({ role }) => role === "worker"));
  }));
