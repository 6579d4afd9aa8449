// Regression tests for crafted certificates and keys that once crashed or hung a process.

import assert from "node:assert/strict";
import { KeyObject, webcrypto } from "node:crypto";
import { test } from "node:test";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import "reflect-metadata";
import { Extension, X509CertificateGenerator } from "@peculiar/x509";
import {
  createCa,
  createJoinToken,
  digestOf,
  type NodeCredentials,
  signRequest,
} from "../../../src/cluster/certificates/index.ts";
import { joinCluster } from "../../../src/cluster/rpc/manager-client.ts";
import { newId, systemClock, systemRandom } from "../../../src/core/index.ts";
import { clientDeps, clientFor, join, nodeInfo, withManager } from "../manager/manager-fixture.ts";
import { newNode } from "./cluster-fixture.ts";
import { fakeManager } from "./tls-fixture.ts";

const cluster = newId(systemRandom);
const ca = await createCa(cluster);
const worker = await newNode(ca, "worker");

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

test("a manager rejects an untrusted client certificate without parsing its fields", () =>
  withManager(async (server) => {
    const member = await join(server, 1);
    const credentials = { ...member.credentials, ...(await withLongOid()) };
    const untrusted = clientFor(server.address, { ...member, credentials });
    await assert.rejects(untrusted.call(managerRoutes.status), /issued by a different cluster/);
    assert.equal((await member.client.call(managerRoutes.status)).HasQuorum, true);
  }));

test("a node doesn't parse the fields of untrusted certificates in a server's chain", async (t) => {
  const forged = await withLongOid();
  const token = createJoinToken(ca.certificate, 4789, systemRandom);
  const member = { cluster, node: worker.id, psk: digestOf(ca.certificate), credentials: worker };
  for (const [leaf, issuer, code] of [
    [worker, forged, "NOT_A_MANAGER"],
    [forged, ca, "CERTIFICATE_REJECTED"],
  ] as const) {
    const certificate = `${leaf.certificate}\n${issuer.certificate}`;
    const { address } = await fakeManager(t, member.psk, { key: leaf.key, certificate });
    await assert.rejects(clientFor(address, member).call(managerRoutes.status), { code });
    await assert.rejects(joinCluster(clientDeps, address, token, nodeInfo(1)), {
      code: "CERTIFICATE_REJECTED",
    });
  }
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
