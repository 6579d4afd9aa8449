import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../../src/core/index.ts";
import type { IpsecStateObject } from "../../../../src/linux/kernel/index.ts";
import type { EncryptingHost } from "../../../../src/network/drivers/index.ts";
import { planEncryption } from "../../../../src/network/drivers/overlay/encryption.ts";

const secrets = [1, 2].map((byte) => Buffer.alloc(32, byte).toString("base64"));
const host = (number: number, epoch = "a"): EncryptingHost => ({
  vtep: parseAddress(`192.0.2.${number}`),
  epoch,
});

/** Returns a host's outbound or inbound IPsec SAs for one peer. */
function states(own: EncryptingHost, other: EncryptingHost, sends: boolean) {
  const all = planEncryption({ own, port: 4789, secrets, peers: [other] }).filter(
    (one): one is IpsecStateObject => one.kind === "ipsec-state",
  );
  return all
    .filter((one) => (one.sends === true) === sends)
    .map(
      ({ source, destination, spi, key }) =>
        `${source} ${destination} ${spi} ${key.export().toString("hex")}`,
    );
}

test("a host's outbound IPsec SA matches one of its peer's inbound SAs", () => {
  const [one, two] = [host(1, "b"), host(2)];
  for (const [from, to] of [[one, two] as const, [two, one] as const]) {
    const sent = states(from, to, true);
    const received = states(to, from, false);
    assert.equal(sent.length, 1);
    assert.equal(received.length, 2);
    assert.equal(received[0], sent[0]);
  }
});

test("derives a different key and SPI for every IPsec SA", () => {
  const all = [
    ...states(host(1), host(2), true),
    ...states(host(1, "b"), host(2), true),
    ...states(host(1), host(2, "b"), true),
    ...states(host(2), host(1), true),
    ...states(host(1), host(3), true),
    ...states(host(2), host(1), false).slice(1),
  ].map((line) => line.split(" ").slice(2));
  assert.equal(new Set(all.map(([spi]) => spi)).size, all.length);
  assert.equal(new Set(all.map(([, key]) => key)).size, all.length);
});
