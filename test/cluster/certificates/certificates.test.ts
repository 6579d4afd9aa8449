import assert from "node:assert/strict";
import { webcrypto, X509Certificate } from "node:crypto";
import { test } from "node:test";
import "reflect-metadata"; // required by the next import
import {
  BasicConstraintsExtension,
  type Pkcs10CertificateRequestCreateParams,
  Pkcs10CertificateRequestGenerator,
} from "@peculiar/x509";
import {
  createCa,
  createSigningRequest,
  isRenewalDue,
  signRequest,
  validityOf,
} from "../../../src/cluster/certificates/index.ts";
import { newId, systemClock, systemRandom } from "../../../src/core/index.ts";
import { newNode } from "./cluster-fixture.ts";

const hour = 3_600_000;
const day = 24 * hour;
const cluster = newId(systemRandom);
const ca = await createCa(cluster);

test("issues a CA-signed certificate containing the node ID, role and cluster ID", async () => {
  const { id, certificate, key } = await newNode(JSON.parse(JSON.stringify(ca)), "worker");
  const read = new X509Certificate(certificate);
  const authority = new X509Certificate(ca.certificate);
  assert.equal(read.subject, `O=${cluster}\nOU=worker\nCN=${id}`);
  assert.ok(read.verify(authority.publicKey) && read.checkIssued(authority));
  assert.ok(authority.ca && !read.ca);
  assert.match(key, /^-----BEGIN PRIVATE KEY-----/);
});

test("a certificate is due for renewal after two thirds of its lifetime", async () => {
  const now = Date.UTC(2060, 0, 1); // dates from 2050 use GeneralizedTime
  const clock = { ...systemClock, now: () => now };
  const node = { id: newId(systemRandom), role: "worker" } as const;
  const { request } = await createSigningRequest();
  for (const [lifetime, length] of [
    [undefined, 90 * day],
    [hour, hour],
  ] as const) {
    const certificate = await signRequest(ca, request, node, clock, lifetime);
    assert.equal(Date.parse(new X509Certificate(certificate).validTo), now + length);
    const validity = validityOf(new X509Certificate(certificate));
    const due = now + (length * 2) / 3;
    assert.deepEqual([isRenewalDue(validity, due - 1, 0), isRenewalDue(validity, due, 0)], [false, true]);
  }
});

test("rejects a CSR that is malformed or has an invalid signature", async () => {
  const { request } = await createSigningRequest();
  const der = Buffer.from(request.replace(/-----.*-----/g, ""), "base64");
  der[der.length - 1] = (der.at(-1) ?? 0) ^ 1; // the signature's last byte
  const forged = `-----BEGIN CERTIFICATE REQUEST-----\n${der.toString("base64")}\n-----END CERTIFICATE REQUEST-----`;
  const node = { id: newId(systemRandom), role: "manager" } as const;
  for (const [text, message] of [
    [forged, /signature that does not match its public key/],
    ["", /not valid PEM-encoded PKCS #10/],
    [ca.certificate, /not valid PEM-encoded PKCS #10/],
  ] as const)
    await assert.rejects(signRequest(ca, text, node, systemClock), { code: "INVALID_REQUEST", message });
});

test("rejects a CSR crafted to hang the PEM parser", async () => {
  const slow = `-----BEGIN X-----\na: b\n${"    c\n".repeat(8)}!`;
  const inPem = (body: string) =>
    `-----BEGIN CERTIFICATE REQUEST-----\n${body}\n-----END CERTIFICATE REQUEST-----`;
  const { request } = await createSigningRequest();
  const node = { id: newId(systemRandom), role: "worker" } as const;
  for (const text of [
    slow,
    inPem(slow),
    inPem(btoa(slow)),
    inPem(btoa(request)),
    slow + request,
    request + slow,
  ])
    await assert.rejects(signRequest(ca, text, node, systemClock), {
      cause: new Error("the PEM block does not contain a DER-encoded request"),
    });
});

async function customCsr(
  algorithm: webcrypto.EcKeyGenParams | webcrypto.RsaHashedKeyGenParams,
  more: Partial<Pkcs10CertificateRequestCreateParams> = {},
): Promise<string> {
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ["sign", "verify"]);
  const signingAlgorithm = { hash: "SHA-256", ...algorithm };
  const created = await Pkcs10CertificateRequestGenerator.create({ keys, signingAlgorithm, ...more });
  return created.toString("pem");
}

test("ignores the subject and extensions requested in a CSR", async () => {
  const request = await customCsr(
    { name: "ECDSA", namedCurve: "P-256" },
    {
      name: "OU=manager, CN=somebody else",
      extensions: [new BasicConstraintsExtension(true, 9, true)],
    },
  );
  const id = newId(systemRandom);
  const signed = new X509Certificate(await signRequest(ca, request, { id, role: "worker" }, systemClock));
  assert.equal(signed.subject, `O=${cluster}\nOU=worker\nCN=${id}`);
  assert.equal(signed.ca, false);
});

test("rejects a CSR whose key isn't ECDSA P-256", async () => {
  const rsa = { name: "RSASSA-PKCS1-v1_5", publicExponent: Uint8Array.of(1, 0, 1), hash: "SHA-256" };
  const node = { id: newId(systemRandom), role: "worker" } as const;
  for (const algorithm of [
    { ...rsa, modulusLength: 1024 },
    { name: "ECDSA", namedCurve: "P-521" },
  ])
    await assert.rejects(signRequest(ca, await customCsr(algorithm), node, systemClock), {
      code: "INVALID_REQUEST",
      message: /must use an ECDSA P-256 key/,
    });
});
