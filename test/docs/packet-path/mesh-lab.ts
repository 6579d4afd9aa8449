import assert from "node:assert/strict";
import { join } from "node:path";
import { macFromIpv4, parseIpv4 } from "../../../src/core/index.ts";
import type { TestLab } from "../../cli/lab/test-lab.ts";
import { makeBusyboxRoot } from "../../containers/runtime/busybox-root.ts";
import { TestNode } from "../../e2e/cluster/test-cluster.ts";
import { until } from "../../e2e/until.ts";
import { type NamedNetns, namedNetns } from "../../support/named-netns.ts";
import { runProgram } from "../../support/peers/programs.ts";

/** The network namespaces shown in docs/internals/routing-mesh.md. */
export interface MeshLab {
  readonly outside: NamedNetns;
  readonly node1: NamedNetns & { readonly address: string };
  readonly node2: NamedNetns;
  readonly client: NamedNetns;
  /** The task in slot 0, which gets the first connection. */
  readonly task: NamedNetns & { readonly address: string; readonly mac: string };
  readonly vip: string;
  /** Replaces addresses and IDs that vary between runs with fixed values. */
  readonly stable: (text: string) => string;
}

/** The `weft` commands, run on node1, that create the setup in docs/internals/routing-mesh.md. */
export const meshCommands = [
  "network create -d overlay --subnet 10.88.0.0/24 app",
  "service create --name web --replicas 2 --network app -p 8080:80 --constraint node.hostname==node2 --rootfs /var/lib/rootfs nc -ll -p 80 -e cat",
  "sandbox create --name client --network app",
] as const;

/**
 * Starts the lab and waits until its rules are installed. Makes no test connections, because they would
 * advance the round-robin counter.
 */
export async function startMeshLab(lab: TestLab): Promise<MeshLab> {
  await lab.ok("up", "--nodes", "2");
  const [one, two] = lab.nodes.map((node) => new TestNode(lab, node));
  assert.ok(one !== undefined && two !== undefined);
  makeBusyboxRoot(join(lab.dir, "nodes", two.name));
  const [createNetwork, createService, createClient] = meshCommands;
  for (const command of [createNetwork, createService]) await one.ok(...command.split(" "));
  // The client's slots are in address order only if its node already knows both tasks.
  await waitForOutput(one.netns, "nft list ruleset", /8080 : goto one-of-2\b/);
  await one.ok(...createClient.split(" "));

  const running = async () => (await one.client.tasks("web")).filter(({ State }) => State === "running");
  await until("both tasks are running", async () => (await running()).length === 2);
  const tasks = await Promise.all((await running()).map(({ Name }) => two.container(Name)));
  const [first, second] = tasks.sort((a, b) => (a.address("ipv4") < b.address("ipv4") ? -1 : 1)); // in slot order
  assert.ok(first !== undefined && second !== undefined);
  const client = await one.container("client");
  const [, vip = ""] = await waitForOutput(client.netns, "nft list ruleset", /([\d.]+) : goto one-of-2\b/);
  await waitForOutput(first.netns, "nft list tables", /netdev weft-mesh/);
  await waitForOutput(first.netns, "ss --listening --tcp --numeric", /:80 /);

  const address = first.address("ipv4");
  const shown = new Map([
    [vip, "10.88.0.100"],
    [address, "10.88.0.11"],
    [second.address("ipv4"), "10.88.0.12"],
    [client.address("ipv4"), "10.88.0.20"],
  ]);
  const macOf = (ipv4: string) => macFromIpv4(parseIpv4(ipv4));
  return {
    outside: namedNetns("outside", join(lab.dir, "run/netns/switch")),
    node1: { ...namedNetns(one.name, one.netns), address: one.ipv4 },
    node2: namedNetns(two.name, two.netns),
    client: namedNetns("client", client.netns),
    task: { ...namedNetns("task", first.netns), address, mac: macOf(address) },
    vip,
    stable: (text) =>
      text
        .replace(
          /10\.88\.0\.\d+/g,
          (found) => shown.get(found) ?? assert.fail(`unknown address ${found}: ${text}`),
        )
        .replaceAll(macOf(address), macOf("10.88.0.11"))
        .replace(/\b(br|vx)-[0-9a-f]{12}\b/g, "$1-app"),
  };
}

/** Runs a command in a namespace until its output matches, and returns the match. */
export async function waitForOutput(
  netns: string,
  command: string,
  pattern: RegExp,
): Promise<readonly string[]> {
  const [program = "", ...args] = command.split(" ");
  let output = "";
  const matches = async () => {
    output = await runProgram(netns, program, args).catch(String); // nft may fail while weft changes a table
    return pattern.test(output);
  };
  await until(`${command} prints ${pattern}`, matches, () => output);
  return pattern.exec(output) ?? [];
}
