// Injects faults during container churn, then checks that DNS converges quickly on every node.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { isWeftError } from "../../../src/core/index.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { seededBelow } from "../../support/seeded-random.ts";
import { until } from "../until.ts";
import { type ClusterFixture, clusterTests, type TestContainer, type TestNode } from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests();

/** Maximum time for all nodes to converge after a fault. */
const settledMs = 30_000;
/** Maximum number of containers per node. */
const containersPerNode = 17;
/** Number of container creations and removals during each fault. */
const changesPerFault = 50;

/** Errors that are expected while a daemon or the manager is down. */
const expected = ["DAEMON_UNREACHABLE", "RESPONSE_LOST", "MANAGER_UNREACHABLE"] as const;

const namesOn = (node: TestNode) =>
  Array.from({ length: containersPerNode }, (_, number) => `box${number}-${node.name}`);

/** Randomly creates and removes bare sandboxes on all nodes until {@link end} is called. */
class Churn {
  readonly #stop = new AbortController();
  readonly #work: Promise<unknown>;
  #changes = 0;

  constructor(nodes: readonly TestNode[]) {
    this.#work = Promise.all(nodes.map((node, seed) => this.#changeAll(node, seededBelow(seed))));
    this.#work.catch(() => {}); // end() rethrows
  }

  /** Waits for {@link changesPerFault} more changes. */
  async progress(): Promise<void> {
    const last = this.#changes + changesPerFault;
    await Promise.race([
      this.#work,
      until("enough containers have been created and removed", () => this.#changes >= last),
    ]);
  }

  /** Stops the churn. Throws if any change failed for a reason unrelated to the fault. */
  async end(): Promise<void> {
    this.#stop.abort();
    await this.#work;
  }

  async #changeAll(node: TestNode, below: (limit: number) => number): Promise<void> {
    const names = namesOn(node);
    while (!this.#stop.signal.aborted)
      try {
        await toggle(node, names[below(names.length)] ?? "");
        this.#changes++;
      } catch (error) {
        if (!expected.some((code) => isWeftError(error, code))) throw error;
        await delay(50);
      }
  }
}

/** Creates the container, or removes it if it exists. */
async function toggle({ client }: TestNode, Name: string): Promise<void> {
  try {
    await client.createContainer({ Name, Networks: [{ Network: "app" }] });
  } catch (error) {
    if (!isWeftError(error, "CONTAINER_EXISTS")) throw error;
    await client.removeContainer(Name);
  }
}

/** Resolves every possible container name from `from`. Returns sorted `NAME ADDRESS` pairs. */
async function resolved(from: TestContainer, nodes: readonly TestNode[]): Promise<readonly string[]> {
  const agent = await from.agent;
  const answers = nodes.flatMap(namesOn).map(async (name) => {
    const { data } = await agent.name(name);
    return data.map((address) => `${name} ${address}`);
  });
  return (await Promise.all(answers)).flat().sort();
}

/** Returns the containers that actually exist, in the same format as {@link resolved}. */
async function existing(nodes: readonly TestNode[]): Promise<readonly string[]> {
  const networks = await Promise.all(nodes.map(({ client }) => client.network("app")));
  return networks
    .flatMap(({ Containers }) => Object.values(Containers))
    .filter(({ Name }) => Name.startsWith("box"))
    .map(({ Name, IPv4Address }) => `${Name} ${IPv4Address.replace(/\/.*/, "")}`)
    .sort();
}

/** Snapshots the node's links, static neighbors, nftables rules and network namespaces. */
async function kernelState(node: TestNode): Promise<readonly string[]> {
  const commands = [
    ["ip", "-brief", "link"],
    ["ip", "neighbor", "show", "nud", "permanent"],
    ["nft", "list", "ruleset"],
    ["ls", `/proc/${node.pid}/root/var/lib/weft/run/netns`],
  ] as const;
  return Promise.all(commands.map(([program, ...args]) => node.exec(program, ...args)));
}

/** Defines a test that injects `fault` during container churn and then checks that DNS converges. */
function faultTest(name: string, fault: (fixture: ClusterFixture, churn: Churn) => Promise<void>): void {
  clusterTest(name, async (fixture) => {
    const { lab, nodes } = fixture;
    const [one, two, three] = nodes;
    const before = await Promise.all(nodes.map(kernelState));
    await one.ok("network", "create", "-d", "overlay", "app");
    const clients = [await one.run("asks1", "--network", "app"), await two.run("asks2", "--network", "app")];
    const churn = new Churn(nodes);
    try {
      await churn.progress();
      await fault(fixture, churn);
    } finally {
      await churn.end();
    }

    const end = Date.now();
    clients.push(await three.run("asks3", "--network", "app"));
    const all = await existing(nodes);
    const addresses = all.map((one) => one.split(" ")[1]);
    assert.equal(new Set(addresses).size, addresses.length, `an address was allocated twice: ${all}`);
    for (const from of clients) {
      let last: readonly string[] = [];
      await until(
        `${from.name} resolves exactly ${all}`,
        async () => {
          last = await resolved(from, nodes);
          return last.join() === all.join();
        },
        () => last.join(),
      );
    }
    const took = Date.now() - end;
    assert.ok(took < settledMs, `convergence took ${took} ms`);
    for (const { client } of nodes) assert.deepEqual(await client.drift(), []);

    await lab.ok("heal");
    await Promise.all(nodes.map((node) => node.remove()));
    for (const { client } of nodes)
      for (const { Name } of await client.containers({ all: true })) await client.removeContainer(Name);
    // Retry, because TCP backoff after the packet loss can delay a node in releasing its addresses.
    let stderr = "";
    await until(
      "the network is removed",
      async () => {
        stderr = (await one.weft("network", "rm", "app")).stderr;
        return stderr === "";
      },
      () => stderr,
    );
    for (const [i, node] of nodes.entries())
      await until(
        `the kernel state of ${node.name} is restored`,
        async () => (await kernelState(node)).join() === before[i]?.join(),
      );
  });
}

faultTest("converges after each daemon is killed in turn", async ({ lab, nodes }, churn) => {
  for (const { name } of nodes) {
    await lab.ok("kill", name);
    await lab.ok("start", name);
  }
  await churn.progress();
});

for (const percent of [10, 30])
  faultTest(`converges with ${percent}% packet loss between two nodes`, async ({ lab, nodes }, churn) => {
    await lab.ok("loss", nodes[0].name, nodes[2].name, `${percent}%`);
    await churn.progress();
  });

faultTest("converges after a network partition", async ({ lab, nodes: [one, two, three] }, churn) => {
  for (const { name } of [one, two]) await lab.ok("cut", name, three.name);
  await until(
    "the manager marks the node down",
    async () => (await one.client.node(three.name)).Status === "down",
  );
  await churn.progress();
  await lab.ok("heal");
});

faultTest("converges after all daemons restart", async ({ nodes, lab }, churn) => {
  await Promise.all(nodes.map(({ name }) => lab.ok("exec", name, "weft", "down")));
  await Promise.all(nodes.map(({ name }) => lab.ok("start", name)));
  await churn.progress();
});

clusterTest(
  "a node keeps working while its clock is 40 days behind, and after it is corrected",
  async ({ lab, nodes: [one, , three] }) => {
    await one.ok("network", "create", "-d", "overlay", "app");
    const far = await one.run("far", "--network", "app");
    const near = await three.run("near", "--network", "app");
    const clock = `/proc/${three.pid}/root/var/lib/clock`;
    writeFileSync(clock, "-40d");
    await lab.ok("kill", three.name);
    // Fake only the wall clock. weft relies on the monotonic clock, which can't be set on a real host.
    const start = `export FAKETIME_TIMESTAMP_FILE=/var/lib/clock FAKETIME_CACHE_DURATION=1 FAKETIME_DONT_FAKE_MONOTONIC=1
    LD_PRELOAD=$(ls /usr/lib/*/faketime/libfaketimeMT.so.1) exec weft up`;
    await lab.ok("exec", three.name, "sh", "-c", start);
    const problems = async () =>
      (await three.client.doctor()).filter(
        ({ Check, Level }) => Check.startsWith("cluster:") && Level !== "ok",
      );
    await until("the node is healthy", async () => (await problems()).length === 0);
    const young = await three.run("young", "--network", "app");
    await until(
      "the new container resolves the remote one",
      async () => (await (await young.agent).name("far")).data.length > 0,
    );
    await far.agent;
    for (const from of [near, young])
      assert.equal(await (await from.agent).reach(far.address("ipv4")), from.address("ipv4"));
    await one.ok("network", "create", "-d", "overlay", "next");
    writeFileSync(clock, "+0");
    await until("the node receives the new network", async () =>
      (await three.client.networks()).some(({ Name }) => Name === "next"),
    );
    await until("doctor reports no problems", async () => (await problems()).length === 0);
  },
);
