import assert from "node:assert/strict";
import { createSecretKey } from "node:crypto";
import { once } from "node:events";
import { test } from "node:test";
import { parseAddress } from "../../../src/core/index.ts";
import { type HostChange, HostWatch } from "../../../src/linux/facts/index.ts";
import {
  hostNetns,
  type IpsecStateObject,
  identityOf,
  type KernelObject,
} from "../../../src/linux/kernel/index.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { RawLink } from "../../support/packets/index.ts";
import { wanted } from "./objects.ts";
import { type OverlayHost, onTwoHosts, ping } from "./overlay-hosts.ts";

needsKernel("vxlan", "ESP");

const mark = 0x8000000;
const marking = `table inet marking {
  chain output { type route hook output priority mangle; udp dport 4789 meta mark set meta mark or ${mark}; }
}`;

/**
 * Builds the SA that host `local` holds for traffic sent by host `from`. `generation` determines the SPI and
 * the key.
 */
function state(local: number, underlay: string, from: number, generation: number): IpsecStateObject {
  return {
    kind: "ipsec-state",
    netns: hostNetns,
    source: parseAddress(`${underlay}${from}`),
    destination: parseAddress(`${underlay}${3 - from}`),
    spi: 0x1000 + generation,
    key: createSecretKey(Buffer.alloc(36, generation)),
    ...(from === local ? { sends: true } : {}),
  };
}

/** Builds host `local`'s IPsec objects, with one outbound key generation and several inbound ones. */
function ipsecOn(
  local: number,
  underlay: string,
  { send, receive }: { readonly send: number; readonly receive: readonly number[] },
): readonly KernelObject[] {
  const { source, destination, spi } = state(local, underlay, local, send);
  return [
    state(local, underlay, local, send),
    ...receive.map((generation) => state(local, underlay, 3 - local, generation)),
    { kind: "ipsec-policy", netns: hostNetns, source, destination, port: 4789, mark, spi },
  ];
}

type Generations = Parameters<typeof ipsecOn>[2];

/** Switches both hosts to the given key generations. */
async function useKeys(
  hosts: readonly OverlayHost[],
  underlay: string,
  generations: Generations,
): Promise<void> {
  for (const [i, { reconciler }] of hosts.entries()) {
    const objects = wanted(...ipsecOn(i + 1, underlay, generations));
    await (await reconciler.change(new Map([["ipsec", objects]]))).removed;
  }
}

/** Runs `work` on two hosts whose overlay network is encrypted with key generation 1. */
const onEncryptedHosts = (underlay: string, work: (one: OverlayHost, two: OverlayHost) => Promise<void>) =>
  onTwoHosts(underlay, async (...hosts) => {
    for (const { host } of hosts) host.exec("nft", marking);
    await useKeys(hosts, underlay, { send: 1, receive: [1] });
    await work(...hosts);
  });

/** Returns an Ethernet frame's IP protocol number, or undefined if it is not IPv4 or IPv6. */
function protocolOf(frame: Buffer): number | undefined {
  const offsets: Readonly<Record<number, number>> = { 2048: 23, 34525: 20 };
  const offset = offsets[frame.readUInt16BE(12)];
  return offset === undefined ? undefined : frame[offset];
}

const IPPROTO_UDP = 17;
const IPPROTO_ESP = 50;

/** Summarizes what an eavesdropper could see on the wire since the last call. */
function sniff(wire: RawLink) {
  const frames = wire.drain();
  const has = (protocol: number) => frames.some((frame) => protocolOf(frame) === protocol);
  const text = frames.some((frame) => frame.includes("AAAA")); // 0x41, the ping pattern
  return { udp: has(IPPROTO_UDP), esp: has(IPPROTO_ESP), text };
}

for (const underlay of ["192.0.2.", "fd99::"])
  test(`traffic from ${underlay}1 to ${underlay}2 stays encrypted and loses no packets during key rotation`, () =>
    onEncryptedHosts(underlay, async (one, two) => {
      // Resolve the neighbor first. That can take 1 s, and queued packets would outlive their key.
      ping(one.host);
      await using wire = RawLink.open(two.host.path, "eth0");
      const pings = ["ping", "-p", "41", "-i", "0.02", "10.88.0.2", "-c"];
      // Keep pinging until the keys have rotated at least three times, even on a slow machine.
      for (let generation = 1; generation <= 3;) {
        const child = one.host.start("busybox", [...pings, "150"], {
          stdio: ["ignore", "pipe", "inherit"],
        });
        let printed = "";
        child.stdout?.on("data", (chunk: Buffer) => {
          printed += String(chunk);
        });
        const closed = once(child, "close");
        while (child.exitCode === null) {
          const next = generation + 1;
          await useKeys([one, two], underlay, { send: generation, receive: [generation, next] });
          await useKeys([one, two], underlay, { send: next, receive: [generation, next] });
          await useKeys([one, two], underlay, { send: next, receive: [next] });
          generation = next;
        }
        await closed;
        assert.match(printed, /150 packets transmitted, 150 packets received/);
      }
      assert.deepEqual(sniff(wire), { udp: false, esp: true, text: false });
      one.host.exec("nft", "delete table inet marking");
      one.host.exec("busybox", ...pings, "1");
      assert.deepEqual(
        sniff(wire),
        { udp: true, esp: false, text: true },
        "unmarked packets are not encrypted",
      );
    }));

test("a host whose IPsec SAs were flushed cannot send until it gets a new outbound SA", () =>
  onEncryptedHosts("192.0.2.", async (one, two) => {
    const { host, reconciler } = one;
    ping(host);
    const watch = HostWatch.open(host.path);
    const changes: HostChange[] = [];
    watch.events.subscribe((change) => changes.push(change));
    const sending = identityOf(state(1, "192.0.2.", 1, 1));
    try {
      host.exec("ip", "xfrm", "state", "delete", "dst", "192.0.2.2", "proto", "esp", "spi", "0x1001");
      await watch.flush();
      assert.deepEqual(changes.splice(0), [{ change: "entries", entries: [sending] }]);
      host.exec("ip", "xfrm", "state", "flush");
      await watch.flush();
      assert.deepEqual(changes, [{ change: "unknown" }]);
    } finally {
      await watch.close();
    }
    const { failures, unrepaired } = await reconciler.sync();
    assert.deepEqual([failures, unrepaired], [[], [sending]]);
    assert.throws(() => host.exec("busybox", "ping", "-c", "1", "-W", "1", "10.88.0.2"));
    const next = wanted(...ipsecOn(2, "192.0.2.", { send: 1, receive: [1, 2] }));
    await two.reconciler.change(new Map([["ipsec", next]]));
    await reconciler.change(
      new Map([["ipsec", wanted(...ipsecOn(1, "192.0.2.", { send: 2, receive: [1] }))]]),
    );
    ping(host);
    assert.deepEqual(await reconciler.drift(), []);
  }));
