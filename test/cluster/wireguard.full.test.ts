import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after } from "node:test";
import { needsKernel } from "../needs-kernel.ts";
import { clusterTests, type TestNode } from "./test-cluster.ts";

// Kernels with ESP have WireGuard too. The build machines' kernel has neither, so this file runs in the guest.
needsKernel("vxlan", "nftables bridge", "ESP");

const clusterTest = clusterTests({ joined: false });
const port = "51820";
const folder = mkdtempSync(join(tmpdir(), "weft-wireguard-"));
after(() => rmSync(folder, { recursive: true }));

/** Runs `wg` on a node with some input. */
async function wg(node: TestNode, input: string, ...args: readonly string[]): Promise<string> {
  const child = node.start("wg", args, { stdio: ["pipe", "pipe", "inherit"] });
  assert.ok(child.stdin !== null && child.stdout !== null);
  // A command that needs no input may have ended already, and even an empty write would fail then.
  if (input === "") child.stdin.destroy();
  else child.stdin.end(input);
  return (await text(child.stdout)).trim();
}

/** Lets a node refuse all packets that do not answer its own, as a NAT would. */
const hide = (node: TestNode) =>
  node.exec(
    "nft",
    "table inet hidden { chain input { type filter hook input priority 0; iifname eth0 ct state new drop; }; }",
  );

// docs/guides/cluster.md shows the same with wg-quick.
clusterTest(
  "hosts behind NAT form a cluster over WireGuard, by way of a host that all reach",
  async ({ nodes }) => {
    const [hub, ...hidden] = nodes;
    const secrets = await Promise.all(nodes.map((node) => wg(node, "", "genkey")));
    const keys = await Promise.all(nodes.map((node, i) => wg(node, secrets[i] ?? "", "pubkey")));
    for (const [i, node] of nodes.entries()) {
      const peers = nodes.flatMap((_, j) =>
        node === hub && j > 0
          ? [`[Peer]\nPublicKey = ${keys[j]}\nAllowedIPs = 10.100.0.${j + 1}/32`]
          : node !== hub && j === 0
            ? [
                `[Peer]\nPublicKey = ${keys[0]}\nAllowedIPs = 10.100.0.0/24\nEndpoint = ${hub.ipv4}:${port}\nPersistentKeepalive = 25`,
              ]
            : [],
      );
      await node.exec("ip", "link", "add", "wg0", "type", "wireguard");
      const interfaces = `[Interface]\nPrivateKey = ${secrets[i]}\nListenPort = ${port}`;
      const file = join(folder, `${node.name}.conf`);
      writeFileSync(file, [interfaces, ...peers].join("\n"), { mode: 0o600 });
      await wg(node, "", "setconf", "wg0", file);
      await node.exec("ip", "address", "add", `10.100.0.${i + 1}/24`, "dev", "wg0");
      await node.exec("ip", "link", "set", "wg0", "up");
    }
    for (const node of hidden) await hide(node);
    await hub.exec("nft", "add rule inet weft user iifname wg0 oifname wg0 accept");
    await hub.ok("cluster", "init", "--advertise-addr", "wg0");
    const token = await hub.ok("cluster", "join-token", "worker", "-q");
    for (const node of hidden)
      await node.ok("cluster", "join", "--advertise-addr", "wg0", "--token", token, "10.100.0.1");
    await hub.ok("network", "create", "-d", "overlay", "app");
    const [two, three] = await Promise.all(
      hidden.map((node) => node.run(`on-${node.name}`, "--network", "app")),
    );
    assert.ok(two !== undefined && three !== undefined);
    await three.agent;
    const agent = await two.agent;
    assert.deepEqual((await agent.name(three.name)).data, [three.address("ipv4")]);
    assert.equal(await agent.reach(three.address("ipv4")), two.address("ipv4"));
  },
);
