import assert from "node:assert/strict";
import { test } from "node:test";
import { type NamedNetns, namedNetns } from "../../support/named-netns.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import type { TestNetns } from "../../support/netns-fixture.ts";
import { RawLink } from "../../support/packets/raw-link.ts";
import { families } from "../attack.ts";
import { computeChecksums } from "../checksum-attacks.ts";
import { uplink } from "../lan.ts";
import { type OverlayFixture, sandboxOf, underlayOf, withOverlay } from "../overlay-fixture.ts";
import { ask, type FlowOptions } from "./flow-client.ts";
import { hostPort, publish } from "./mesh-fixture.ts";
import { withTaskServers } from "./task-servers.ts";
import { setWeight, vips, webOn } from "./vip-fixture.ts";

needsKernel("vxlan", "nftables bridge", "nftables egress", "nftables timeout");

interface Path extends FlowOptions {
  readonly name: string;
  readonly client: NamedNetns;
}

/** Runs tasks on the second and third hosts, and returns every way to reach them through the first. */
function withPaths(work: (fixture: OverlayFixture, paths: readonly Path[]) => Promise<void>): Promise<void> {
  return withOverlay("ipv4", (fixture) =>
    withTaskServers(["tcp"], async (serve) => {
      const [one, two, three] = fixture.hosts;
      await serve(namedNetns("two", two.sandbox.key), sandboxOf(2));
      await serve(namedNetns("three", three.sandbox.key), sandboxOf(3));
      await publish(fixture, ["tcp"]);
      await setWeight(two.host, "box", 1);
      const remote = one.host.controller.remotes(one.network.id).find(({ names }) => names.includes("box2"));
      assert.ok(remote !== undefined);
      const backend = { service: webOn(one.network).id, weight: 1 };
      await one.host.controller.updateRemotes([{ kind: "endpoint", endpoint: { ...remote, backend } }]);
      await one.network.expose();
      assert.deepEqual(await one.host.controller.drift(), []);

      const paths = families.flatMap((family) => [
        { name: `${family} VIP`, client: namedNetns("client", one.sandbox.key), address: vips[family] },
        { name: `${family} exposed VIP`, client: one.host.netns, address: vips[family] },
        { name: `${family} mesh`, client: fixture.neighbor, address: underlayOf(1)[family], port: hostPort },
      ]);
      for (const path of paths) await ask(path.client, path); // resolves the neighbors
      await work(fixture, paths);
    }),
  );
}

/** Opens `count` connections at once, and returns how many got a reply. */
async function countReplies(path: Path, count: number, timeoutMs: number): Promise<number> {
  const replies = Array.from({ length: count }, () => ask(path.client, { ...path, timeoutMs }));
  return (await Promise.allSettled(replies)).filter(({ status }) => status === "fulfilled").length;
}

test("most connections get past a dead host that hasn't been detected", () =>
  withPaths(async ({ hosts: [, , three] }, paths) => {
    three.host.netns.exec(
      "nft",
      "table inet dead { chain in { type filter hook prerouting priority -500; drop; }; }",
    );
    // Half of the connections start at the dead task. With three tries or more, 87 of 100 get through on average.
    // One path at a time, because an emulated CPU can't open 600 connections in time.
    for (const path of paths) {
      const replies = await countReplies(path, 100, 6000);
      assert.ok(replies >= 70, `${path.name}: ${replies} of 100`);
    }
    three.host.netns.exec("nft", "delete table inet dead");
  }));

/**
 * Delays the tunnel packets that a host sends, until the returned function is called. Not every kernel has netem, so
 * they are diverted to a veth pair and sent on from there.
 */
function delayTunnels(host: TestNetns, delayMs: number): () => Promise<void> {
  host.exec("ip", "link", "add", "divert", "up", "type", "veth", "peer", "name", "diverted");
  host.exec("ip", "link", "set", "diverted", "up");
  computeChecksums(host, "divert");
  const [diverted, wire] = [RawLink.open(host.path, "diverted"), RawLink.open(host.path, uplink)];
  const hook = `type filter hook egress device ${uplink} priority 0`;
  // Frames that are sent on bypass the IP hooks, so they aren't diverted again.
  const tag = "type filter hook postrouting priority 500; udp dport 4789 meta priority set 0x10001";
  host.exec("nft", `table ip slow { chain out { ${tag}; }; }`);
  host.exec("nft", `table netdev slow { chain out { ${hook}; meta priority 0x10001 fwd to divert; }; }`);
  const queue: { readonly at: number; readonly frame: Buffer }[] = [];
  const timer = setInterval(() => {
    for (const frame of diverted.drain()) queue.push({ at: performance.now() + delayMs, frame });
    for (const { frame } of queue.splice(0, queue.filter(({ at }) => at <= performance.now()).length))
      wire.send(frame);
  }, 5);
  return async () => {
    clearInterval(timer);
    await Promise.all([diverted.close(), wire.close()]);
    host.exec("ip", "link", "delete", "divert");
    host.exec("nft", "delete table netdev slow; delete table ip slow");
  };
}

test("every connection succeeds if the tasks are more than a second away", () =>
  withPaths(async ({ hosts: [one] }, paths) => {
    const stop = delayTunnels(one.host.netns, 1500);
    try {
      await Promise.all(
        paths.map(async (path) => assert.equal(await countReplies(path, 10, 60_000), 10, path.name)),
      );
    } finally {
      await stop();
    }
  }));
