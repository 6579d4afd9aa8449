import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { test } from "node:test";
import { keyFingerprint } from "../../../src/cluster/certificates/certificates.ts";
import { createSigningRequest, type Role } from "../../../src/cluster/certificates/index.ts";
import { Manager } from "../../../src/cluster/manager/manager.ts";
import { systemClock, systemRandom } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";
import { nodeInfo } from "../manager/manager-fixture.ts";

const newRequest = async () => (await createSigningRequest()).request;

async function newCluster() {
  const manager = new Manager(new MemoryStore(), systemClock, systemRandom, []);
  await manager.create({ pools: [], dataPort: 4789, gossipPort: 7946 });
  const { authority } = manager;
  const join = async (role: Role, number: number) =>
    authority.join(authority.joinToken(role), { SigningRequest: await newRequest(), Node: nodeInfo(number) });
  return { manager, authority, join, first: await join("manager", 1) };
}

test("rejects a join if the token is rotated while the certificate is being signed", async () => {
  const { manager, authority } = await newCluster();
  const request = { SigningRequest: await newRequest(), Node: nodeInfo(2) };
  const joining = authority.join(authority.joinToken("worker"), request);
  await Promise.all([
    assert.rejects(joining, { code: "JOIN_TOKEN_REJECTED" }),
    authority.rotateToken("worker"),
  ]);
  assert.equal(manager.nodes().length, 1);
});

test("rotating one role's join token leaves the other valid", async () => {
  const { authority } = await newCluster();
  const managerToken = authority.joinToken("manager");
  assert.equal(authority.roleOfToken(await authority.rotateToken("worker")), "worker");
  assert.equal(authority.roleOfToken(managerToken), "manager");
});

test("a manager's certificate can be renewed only locally", async () => {
  const { authority, first } = await newCluster();
  const caller = { peer: { key: keyFingerprint(first.Certificate), expires: 0 }, source: "192.0.2.1" };
  await assert.rejects(authority.renew(first.Node, await newRequest(), caller), {
    code: "CERTIFICATE_REJECTED",
  });
  await authority.renew(first.Node, await newRequest());
});

test("issues etcd certificates only to managers, with the manager's IP as a SAN", async () => {
  const { authority, join, first } = await newCluster();
  const worker = await join("worker", 2);
  await assert.rejects(authority.certifyEtcd(worker.Node, await newRequest()), { code: "NOT_A_MANAGER" });
  const { Certificate } = await authority.certifyEtcd(first.Node, await newRequest());
  assert.equal(new X509Certificate(Certificate).checkIP("192.0.2.1"), "192.0.2.1");
});
