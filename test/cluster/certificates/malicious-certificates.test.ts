// Regression tests for crafted certificates and keys that once crashed or hung a process.

import assert from "node:assert/strict";
import { KeyObject, webcrypto } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import "reflect-metadata";
import { Extension, X509CertificateGenerator } from "@peculiar/x509";
import {
  createCa,
  createJoinToken,
  fetchCa,
  type NodeCredentials,
  signRequest,
} from "../../../src/cluster/certificates/index.ts";
import { ManagerClient } from "../../../src/cluster/rpc/manager-client.ts";
import { newId, systemClock, systemRandom } from "../../../src/core/index.ts";
import { isRemoved, join, withManager } from "../manager/manager-fixture.ts";
import { newNode } from "./cluster-fixture.ts";

const cluster = newId(systemRandom);
const ca = await createCa(cluster, systemClock);
const [manager, worker] = [await newNode(ca, "manager"), await newNode(ca, "worker")];

/** Encodes a DER value (X.690 §8.1). The arguments and result are hex strings. */
function der(tag: string, ...parts: readonly string[]): string {
  const length = parts.join("").length / 2;
  const hex = length.toString(16);
  return [tag, length < 128 ? hex.padStart(2, "0") : `82${hex.padStart(4, "0")}`, ...parts].join("");
}

/** Forges a certificate with the CA's name and an extended key usage OID that OpenSSL won't print. */
async function withLongOid(): Promise<Omit<NodeCredentials, "ca">> {
  const algorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ["sign", "verify"]);
  const usage = Buffer.from(der("30", der("06", "2a", "ff".repeat(600), "01")), "hex");
  const certificate = await X509CertificateGenerator.createSelfSigned({
    name: [{ O: [cluster] }, { CN: ["weft cluster CA"] }],
    keys,
    extensions: [new Extension("2.5.29.37", false, usage)],
  });
  const key = KeyObject.from(keys.privateKey).export({ type: "pkcs8", format: "pem" }).toString();
  return { certificate: certificate.toString("pem"), key };
}

/** Starts a fake manager that presents `chain` and replies to every request with a status. */
async function fakeManager(t: TestContext, key: string, ...chain: readonly string[]) {
  const server = createServer({ key, cert: chain.join("\n") }, (_request, response) =>
    response.end(JSON.stringify({ HasQuorum: true, Restored: 0 })),
  ).listen(0, "127.0.0.1");
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  const address = { host: "127.0.0.1", port: (server.address() as AddressInfo).port }; // TCP listener
  return { ...address, client: new ManagerClient(address, worker, isRemoved) };
}

test("a manager rejects an untrusted client certificate without parsing its fields", () =>
  withManager(async (server) => {
    const { credentials, client } = await join(server, 1);
    const untrusted = new ManagerClient(
      server.address,
      { ...credentials, ...(await withLongOid()) },
      isRemoved,
    );
    await assert.rejects(untrusted.call(managerRoutes.status), /issued by a different cluster/);
    assert.equal((await client.call(managerRoutes.status)).HasQuorum, true);
  }));

test("a node doesn't parse the fields of extra certificates in a server's chain", async (t) => {
  const added = await withLongOid();
  const { client, host, port } = await fakeManager(t, worker.key, worker.certificate, added.certificate);
  await assert.rejects(client.call(managerRoutes.status), { code: "NOT_A_MANAGER" });
  await assert.rejects(client.call(managerRoutes.lastSeen), { code: "NOT_A_MANAGER" });
  const token = createJoinToken(ca.certificate, 4789, systemRandom);
  await assert.rejects(fetchCa(token, host, port, t.signal), { code: "CERTIFICATE_REJECTED" });
  const alone = await fakeManager(t, added.key, added.certificate);
  await assert.rejects(alone.client.call(managerRoutes.status), { code: "CERTIFICATE_REJECTED" });
  await assert.rejects(fetchCa(token, host, alone.port, t.signal), { code: "CERTIFICATE_REJECTED" });
});

test("client and server both reject non-P-256 certificates before OpenSSL sees them", (t) =>
  withManager(async (server) => {
    const algorithm = { name: "ECDSA", namedCurve: "P-384", hash: "SHA-256" };
    const keys = await webcrypto.subtle.generateKey(algorithm, true, ["sign", "verify"]);
    const odd = (await X509CertificateGenerator.createSelfSigned({ name: "CN=odd", keys })).toString("pem");
    const { client } = await fakeManager(t, manager.key, manager.certificate, odd);
    await assert.rejects(client.call(managerRoutes.status), {
      code: "CERTIFICATE_REJECTED",
      message: /key type other than P-256/,
    });

    const { credentials } = await join(server, 1);
    const withChain = (added: string) =>
      new ManagerClient(
        server.address,
        { ...credentials, certificate: `${credentials.certificate}\n${added}` },
        isRemoved,
      );
    assert.equal((await withChain(ca.certificate).call(managerRoutes.status)).HasQuorum, true);
    await assert.rejects(withChain(odd).call(managerRoutes.status), { code: "RESPONSE_LOST" });
  }));

test("accepts a manager chain with two CAs but rejects an oversized chain", async (t) => {
  const withCas = (count: number) =>
    fakeManager(t, manager.key, manager.certificate, ...Array.from({ length: count }, () => ca.certificate));
  assert.equal((await (await withCas(2)).client.call(managerRoutes.status)).HasQuorum, true);
  const { client } = await withCas(9);
  for (const request of [() => client.call(managerRoutes.status), () => client.call(managerRoutes.lastSeen)])
    await assert.rejects(request(), { code: "CERTIFICATE_REJECTED", message: /exceeds 5000 bytes/ });
});

test("rejects a CSR with an invalid curve point without crashing", async () => {
  const curve = "301306072a8648ce3d020106082a8648ce3d030107";
  const [zeros, ones] = ["00".repeat(32), "ff".repeat(32)];
  for (const point of [
    "00",
    "",
    `00${zeros}${zeros}`,
    `04${zeros}${zeros}`,
    `04${ones}${ones}`,
    `02${zeros}`,
  ]) {
    const content = der("30", "020100", "3000", der("30", curve, der("03", "00", point)), "a000");
    const request = der("30", content, "300a06082a8648ce3d040302", der("03", "00", "3006020101020101"));
    const body = Buffer.from(request, "hex").toString("base64");
    const text = `-----BEGIN CERTIFICATE REQUEST-----\n${body}\n-----END CERTIFICATE REQUEST-----`;
    await assert.rejects(signRequest(ca, text, worker, systemClock), { code: "INVALID_REQUEST" });
  }
});
