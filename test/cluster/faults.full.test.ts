// Containers come and go on all nodes during a fault. Soon after it, each node knows exactly those that exist.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { isWeftError } from "../../src/core/index.ts";
import { until } from "../e2e/until.ts";
import { needsKernel } from "../needs-kernel.ts";
import { seededBelow } from "../seeded-random.ts";
import { type ClusterScene, clusterTests, type TestContainer, type TestNode } from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests();

/** How long the cluster may take after a fault until all nodes know all containers, in ms. */
const settledMs = 30_000;
/** How many containers can exist on a node at a time. */
const containersOfNode = 17;
/** How many containers start or stop during a fault. */
const manyChanges = 50;

/** What a client may get for an answer while a daemon or the manager is away. */
const expected = ["DAEMON_UNREACHABLE", "RESPONSE_LOST", "MANAGER_UNREACHABLE"] as const;

const namesOn = (node: TestNode) =>
  Array.from({ length: containersOfNode }, (_, number) => `box${number}-${node.name}`);

/** Containers without a command, which start and stop at random on all nodes until {@link end}. */
class Bustle {
  readonly #stop = new AbortController();
  readonly #work: Promise<unknown>;
  #changes = 0;

  constructor(nodes: readonly TestNode[]) {
    this.#work = Promise.all(nodes.map((node, seed) => this.#changeAll(node, seededBelow(seed))));
    this.#work.catch(() => {}); // end() throws it
  }

  /** Waits for {@link manyChanges} more changes. */
  async goesOn(): Promise<void> {
    const last = this.#changes + manyChanges;
    await Promise.race([this.#work, until("containers come and go", () => this.#changes >= last)]);
  }

  /** Throws if a node refused a change for another reason than the fault. */
  async end(): Promise<void> {
    this.#stop.abort();
    await this.#work;
  }

  async #changeAll(node: TestNode, below: (limit: number) => number): Promise<void> {
    const names = namesOn(node);
    while (!this.#stop.signal.aborted)
      try {
        await change(node, names[below(names.length)] ?? "");
        this.#changes++;
      } catch (error) {
        if (!expected.some((code) => isWeftError(error, code))) throw error;
        await delay(50);
      }
  }
}

/** Creates the container, or removes it if it exists. */
async function change({ client }: TestNode, Name: string): Promise<void> {
  try {
    await client.createContainer({ Name, Networks: [{ Network: "app" }] });
  } catch (error) {
    if (!isWeftError(error, "CONTAINER_EXISTS")) throw error;
    await client.removeContainer(Name);
  }
}

/** Returns what a container finds by the names of all containers that can exist: `NAME ADDRESS`. */
async function found(from: TestContainer, nodes: readonly TestNode[]): Promise<readonly string[]> {
  const agent = await from.agent;
  const answers = nodes.flatMap(namesOn).map(async (name) => {
    const { data } = await agent.name(name);
    return data.map((address) => `${name} ${address}`);
  });
  return (await Promise.all(answers)).flat().sort();
}

/** Returns the containers that exist, as {@link found} does. */
async function existing(nodes: readonly TestNode[]): Promise<readonly string[]> {
  const networks = await Promise.all(nodes.map(({ client }) => client.network("app")));
  return networks
    .flatMap(({ Containers }) => Object.values(Containers))
    .filter(({ Name }) => Name.startsWith("box"))
    .map(({ Name, IPv4Address }) => `${Name} ${IPv4Address.replace(/\/.*/, "")}`)
    .sort();
}

/** Returns what the node's kernel has for overlay networks and containers. */
async function traces(node: TestNode): Promise<readonly string[]> {
  const commands = [
    ["ip", "-brief", "link"],
    ["ip", "neighbour", "show", "nud", "permanent"],
    ["nft", "list", "ruleset"],
    ["ls", `/proc/${node.pid}/root/var/lib/weft/run/netns`],
  ] as const;
  return Promise.all(commands.map(([program, ...args]) => node.exec(program, ...args)));
}

/** Tests that the cluster survives `fault`, which may last until the nodes agree. */
function faultTest(name: string, fault: (scene: ClusterScene, bustle: Bustle) => Promise<void>): void {
  clusterTest(name, async (scene) => {
    const { lab, nodes } = scene;
    const [one, two, three] = nodes;
    const before = await Promise.all(nodes.map(traces));
    await one.ok("network", "create", "-d", "overlay", "app");
    const asking = [await one.run("asks1", "--network", "app"), await two.run("asks2", "--network", "app")];
    const bustle = new Bustle(nodes);
    try {
      await bustle.goesOn();
      await fault(scene, bustle);
    } finally {
      await bustle.end();
    }

    const end = Date.now();
    asking.push(await three.run("asks3", "--network", "app"));
    const all = await existing(nodes);
    const addresses = all.map((one) => one.split(" ")[1]);
    assert.equal(new Set(addresses).size, addresses.length, `an address was given twice: ${all}`);
    for (const from of asking) {
      let last: readonly string[] = [];
      await until(
        `${from.name} finds exactly ${all}`,
        async () => {
          last = await found(from, nodes);
          return last.join() === all.join();
        },
        () => last.join(),
      );
    }
    const took = Date.now() - end;
    assert.ok(took < settledMs, `it took ${took} ms`);
    for (const { client } of nodes) assert.deepEqual(await client.drift(), []);

    await lab.ok("heal");
    await Promise.all(nodes.map((node) => node.remove()));
    for (const { client } of nodes)
      for (const { Name } of await client.containers({ all: true })) await client.removeContainer(Name);
    // After lost packets, TCP may pause for longer than the manager waits for a node's addresses.
    let refusal = "";
    await until(
      "the network is removed",
      async () => {
        refusal = (await one.weft("network", "rm", "app")).stderr;
        return refusal === "";
      },
      () => refusal,
    );
    for (const [i, node] of nodes.entries())
      await until(`${node.name} is as before`, async () => (await traces(node)).join() === before[i]?.join());
  });
}

faultTest("the daemons are killed one after the other", async ({ lab, nodes }, bustle) => {
  for (const { name } of nodes) {
    await lab.ok("kill", name);
    await lab.ok("start", name);
  }
  await bustle.goesOn();
});

for (const percent of [10, 30])
  faultTest(`${percent} % of the packets between two nodes are lost`, async ({ lab, nodes }, bustle) => {
    await lab.ok("loss", nodes[0].name, nodes[2].name, `${percent}%`);
    await bustle.goesOn();
  });

faultTest("a node is cut off from the two others", async ({ lab, nodes: [one, two, three] }, bustle) => {
  for (const { name } of [one, two]) await lab.ok("cut", name, three.name);
  await until("the manager notices it", async () => (await one.client.node(three.name)).Status === "down");
  await bustle.goesOn();
  await lab.ok("heal");
});

faultTest("all daemons are stopped, and started again", async ({ nodes, lab }, bustle) => {
  await Promise.all(nodes.map(({ name }) => lab.ok("exec", name, "weft", "down")));
  await Promise.all(nodes.map(({ name }) => lab.ok("start", name)));
  await bustle.goesOn();
});

clusterTest(
  "a node whose clock is 40 days late says so, and follows the manager when it is right",
  async ({ lab, nodes: [one, , three] }) => {
    await one.ok("network", "create", "-d", "overlay", "app");
    const far = await one.run("far", "--network", "app");
    const near = await three.run("near", "--network", "app");
    const clock = `/proc/${three.pid}/root/var/lib/clock`;
    writeFileSync(clock, "-40d");
    await lab.ok("kill", three.name);
    // weft needs a monotonic clock, which nobody can set.
    const start = `export FAKETIME_TIMESTAMP_FILE=/var/lib/clock FAKETIME_CACHE_DURATION=1 FAKETIME_DONT_FAKE_MONOTONIC=1
    LD_PRELOAD=$(ls /usr/lib/*/faketime/libfaketimeMT.so.1) exec weft up`;
    await lab.ok("exec", three.name, "sh", "-c", start);
    const problems = async () =>
      (await three.client.doctor()).filter(
        ({ Check, Level }) => Check.startsWith("cluster:") && Level !== "ok",
      );
    await until("the node names the clocks", async () =>
      (await problems()).some(({ Found }) => /not yet valid.*: set the clocks of both machines$/.test(Found)),
    );
    const young = await three.run("young", "--network", "app");
    await until(
      "containers find each other",
      async () => (await (await young.agent).name("far")).data.length > 0,
    );
    await far.agent;
    for (const from of [near, young])
      assert.equal(await (await from.agent).reach(far.address("ipv4")), from.address("ipv4"));
    await one.ok("network", "create", "-d", "overlay", "next");
    writeFileSync(clock, "+0");
    await until("the node follows the manager", async () =>
      (await three.client.networks()).some(({ Name }) => Name === "next"),
    );
    await until("the node has no problem", async () => (await problems()).length === 0);
  },
);
