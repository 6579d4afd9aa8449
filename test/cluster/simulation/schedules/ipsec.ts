import assert from "node:assert/strict";
import type { IpsecStateObject } from "../../../../src/linux/kernel/index.ts";
import type { MemoryHost } from "../memory-cluster.ts";
import type { Fixture } from "./fixture.ts";
import { addressesIn } from "./unique-allocations.ts";

function statesOf({ kernel }: MemoryHost): readonly IpsecStateObject[] {
  return kernel.all().flatMap(({ object }) => (object.kind === "ipsec-state" ? [object] : []));
}

/** Invariant: a host never reuses an outbound IPsec SA after deleting it. See `EncryptingHost`. */
export function statesUsedOnce({ hosts }: Fixture): () => void {
  const present = new Map<MemoryHost, ReadonlySet<number>>();
  const gone = new Set<string>();
  return () => {
    for (const host of hosts) {
      const now = new Set(statesOf(host).flatMap(({ sends, spi }) => (sends === true ? [spi] : [])));
      for (const spi of present.get(host) ?? []) if (!now.has(spi)) gone.add(`${host.name} ${spi}`);
      for (const spi of now)
        assert.ok(!gone.has(`${host.name} ${spi}`), `${host.name} uses SPI ${spi} again`);
      present.set(host, now);
    }
  };
}

/**
 * Asserts that hosts on the encrypted network can decrypt each other's traffic. All daemons must be running.
 */
export function checkDecryption({ hosts }: Fixture): void {
  const members = hosts.filter(({ controller }) => addressesIn(controller.network("back")).length > 0);
  for (const sender of members)
    for (const receiver of members.filter((host) => host !== sender)) {
      const sent = statesOf(sender).filter(
        ({ sends, destination }) => sends && destination === receiver.address,
      );
      const isReceived = ({ spi, source, key }: IpsecStateObject) =>
        statesOf(receiver).some((one) => one.spi === spi && one.source === source && one.key.equals(key));
      assert.ok(
        sent.length > 0 && sent.every(isReceived),
        `${receiver.name} cannot decrypt traffic from ${sender.name}`,
      );
    }
}
