// Checks random network policies against a reference model, using real traffic between weft, Docker and
// Podman containers on three nodes.

import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import * as fc from "fast-check";
import { Policy } from "../../../../src/network/policy-rules/index.ts";
import { type ModelEnd, modelAllows, randomPolicies } from "../../../network/policy-rules/model.ts";
import { families } from "../../attack.ts";
import { until } from "../../until.ts";
import { addDocker, addPodman, removeDocker, shell, startPodmanApi } from "../engines.ts";
import {
  clusterTests,
  type LabNetns,
  outsideAddresses,
  TestContainer,
  type TestNode,
} from "../test-cluster.ts";
import { settled } from "../test-services.ts";
import type { Probe } from "./probe-program.ts";

const clusterTest = clusterTests();
const served = [7000, 7001, 7005];
const minProbes = 5000;

/** Starts the probe process and returns a function that submits probes to it. */
function prober(netns: LabNetns, ports = served): (probes: readonly Probe[]) => Promise<readonly string[]> {
  const program = fileURLToPath(new URL("./probe-program.ts", import.meta.url));
  const { stdin, stdout } = netns.start(process.execPath, [program, ...ports.map(String)], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  assert.ok(stdin !== null && stdout !== null);
  const lines = createInterface({ input: stdout })[Symbol.asyncIterator]();
  return async (probes) => {
    stdin.write(`${JSON.stringify(probes)}\n`);
    return JSON.parse((await lines.next()).value ?? assert.fail("the probe process exited"));
  };
}

/** A container or the external host. */
interface Party extends Omit<ModelEnd, "address"> {
  readonly network?: string;
  readonly ipv4: string;
  readonly ipv6: string;
  readonly send: ReturnType<typeof prober>;
}

/** A traffic path: `client` connects to `address`:`port` and reaches a server on `serverPort`. */
interface Path {
  readonly name: string;
  readonly client: Party;
  readonly servers: readonly Party[];
  readonly family: "ipv4" | "ipv6";
  readonly address: string;
  readonly port: number;
  readonly serverPort: number;
}

clusterTest("enforcement of random policies matches the reference model", async ({ lab, nodes, outside }) => {
  const [one, two, three] = nodes;
  await one.ok(
    "network",
    "create",
    "-d",
    "overlay",
    "--ipv6",
    "--subnet",
    "10.70.0.0/24",
    "--subnet",
    "fd70::/64",
    "app",
  );
  await two.ok("network", "create", "--ipv6", "--subnet", "10.71.0.0/24", "--subnet", "fd71::/64", "side");
  await addDocker(lab, two);
  await addPodman(lab, three);
  await startPodmanApi(lab, three);
  const publish = (port: number) => `-p ${port}:7000 -p ${port}:7000/udp`;
  const containers = [
    {
      name: "w1",
      node: one,
      engine: "weft",
      network: "app",
      labels: { role: "web", tier: "a" },
      published: 8001,
    },
    { name: "w2", node: two, engine: "weft", network: "app", labels: { role: "db", tier: "b" } },
    {
      name: "d1",
      node: two,
      engine: "docker",
      network: "app",
      labels: { role: "api", tier: "a" },
      published: 8002,
    },
    { name: "d2", node: two, engine: "docker", network: "app", labels: { role: "db", tier: "a" } },
    {
      name: "p1",
      node: three,
      engine: "podman",
      network: "app",
      labels: { role: "db", tier: "b" },
      published: 8003,
    },
    { name: "p2", node: three, engine: "podman", network: "app", labels: { role: "web" } },
    { name: "w3", node: two, engine: "weft", network: "side", labels: { role: "api" }, published: 8004 },
    {
      name: "d3",
      node: two,
      engine: "docker",
      network: "side",
      labels: { role: "db", tier: "a" },
      published: 8005,
    },
  ];
  const places: LabNetns[] = [];
  const partyOf = async (
    node: TestNode,
    name: string,
    network: string,
    labels: Record<string, string>,
  ): Promise<Party> => {
    const container = new TestContainer(node, await node.client.container(name));
    places.push(container);
    return {
      name,
      network,
      labels,
      ipv4: container.address("ipv4", network),
      ipv6: container.address("ipv6", network),
      send: prober(container),
    };
  };
  const parties: Party[] = [];
  for (const { name, node, engine, network, labels, published } of containers) {
    const options = `--name ${name} --network ${network} ${Object.entries(labels)
      .map((pair) => `-l ${pair.join("=")}`)
      .join(" ")} ${published ? publish(published) : ""}`;
    await shell(
      lab,
      node,
      `${engine} run -d ${options} ${engine === "weft" ? "--rootfs /var/lib/rootfs" : "box"} sleep 100000`,
    );
    await until(`weft sees the labels of ${name}`, async () =>
      (await node.client.containers()).some(({ Name, Labels }) => Name === name && "role" in Labels),
    );
    parties.push(await partyOf(node, name, network, labels));
  }
  const service = `service create -q --name svc --replicas 2 --network app --container-label role=api ${publish(8006)} --health-cmd true --rootfs /var/lib/rootfs sleep 100000`;
  await one.ok(...service.split(" "));
  const tasks: Party[] = [];
  for (const { Node } of await settled(one, "svc")) {
    const node = nodes.find(({ name }) => name === Node) ?? assert.fail();
    for (const { Name } of await node.client.containers({ filters: { label: ["weft.service=svc"] } }))
      if (!tasks.some(({ name }) => name === Name))
        tasks.push(await partyOf(node, Name, "app", { role: "api", "weft.service": "svc" }));
  }
  const external: Party = { name: "outside", ...outsideAddresses, send: prober(outside) };
  await Promise.all([...parties, ...tasks, external].map(({ send }) => send([]))); // wait for startup
  const [ipv4 = "", ipv6 = ""] = (await one.client.service("svc")).VirtualIPs.app ?? [];

  const paths = families.flatMap((family): Path[] => {
    const onAllPorts = (name: string, client: Party, servers: readonly Party[], address: string) =>
      served.map((port) => ({ name, client, servers, family, address, port, serverPort: port }));
    const published = (name: string, servers: readonly Party[], node: TestNode, port: number) => ({
      name,
      client: external,
      servers,
      family,
      address: node[family],
      port,
      serverPort: 7000,
    });
    const all = [...parties, ...tasks];
    return [
      ...all.flatMap((client) =>
        all
          .filter((server) => server !== client && server.network === client.network)
          .flatMap((server) => onAllPorts("direct", client, [server], server[family])),
      ),
      ...all.flatMap((client) => onAllPorts("out", client, [external], external[family])),
      ...parties
        .filter(({ network }) => network === "app")
        .flatMap((client) => onAllPorts("VIP", client, tasks, { ipv4, ipv6 }[family])),
      // Skip Docker containers with published ports, because they would connect via docker_gwbridge.
      ...containers.flatMap(({ node, network, engine, published: port }, at) =>
        network !== "app" || (engine === "docker" && port !== undefined)
          ? []
          : { ...published("own node's mesh", tasks, node, 8006), client: parties[at] ?? external },
      ),
      ...containers.flatMap(({ node, published: port }, at) =>
        port === undefined ? [] : published("published", parties.slice(at, at + 1), node, port),
      ),
      ...nodes.map((node) => published("mesh", tasks, node, 8006)),
    ];
  });

  const vocabulary = {
    selectors: [
      {},
      { labels: { role: "db" } },
      { labels: { role: "api" } },
      { labels: { role: "web" } },
      { labels: { tier: "a" } },
      { labels: { role: "db", tier: "b" } },
      { service: "svc" },
      { container: "d1" },
    ],
    blocks: [
      { cidr: "198.18.0.0/16" },
      { cidr: "198.18.0.0/16", except: ["198.18.0.128/25"] },
      { cidr: "fd18::/64" },
      { cidr: "10.70.0.0/15", except: [parties[0]?.ipv4 ?? ""] },
      { cidr: "::/0", except: ["fd70::/64"] },
    ],
    ports: [7000, 7001, "7000/udp", "7001-7005", "6000-7001/udp", "7005/udp"],
  };
  const seed = Number(process.env.WEFT_SEED ?? Date.now() % 1_000_000);
  const rounds = await fc.sample(
    fc.tuple(randomPolicies("app", vocabulary), randomPolicies("side", vocabulary)),
    {
      seed,
      numRuns: 100,
    },
  );
  const count = { all: 0, denied: 0 };
  for (const [round, [app, side]] of rounds.entries()) {
    if (count.all >= minProbes) break;
    for (const [node, policies] of [
      [one, app],
      [two, side],
    ] as const) {
      const old = (await node.client.policies({ filters: { network: [policies[0]?.network ?? ""] } }))
        .map(({ Name }) => Name)
        .slice(policies.length);
      assert.deepEqual((await node.client.applyPolicies({ Policies: policies })).UnreachableNodes, []);
      if (old.length > 0) await node.client.removePolicies({ Names: old });
    }
    const probes = paths.flatMap((path, at) => {
      const {
        client,
        servers: [server = external],
        family,
        serverPort: port,
      } = path;
      const protocol = (at + round) % 2 === 0 ? "tcp" : "udp";
      const endOf = (party: Party) => ({ ...party, address: party[family] });
      const isAllowed = modelAllows(
        (client.network ?? server.network) === "app" ? app : side,
        endOf(client),
        endOf(server),
        { protocol, port },
      );
      const token = `${round}: ${path.name} from ${client.name} to ${server.name} at ${path.address} ${path.port}/${protocol}`;
      return {
        client,
        isAllowed,
        probe: { token, address: path.address, protocol, port: path.port, ms: isAllowed ? 20_000 : 1200 },
      } as const;
    });
    const allParties = [...parties, ...tasks, external];
    const results = await Promise.all(
      allParties.map((party) =>
        party.send(probes.filter(({ client }) => client === party).map(({ probe }) => probe)),
      ),
    );
    const seen = new Set([...results, ...(await Promise.all(allParties.map(({ send }) => send([]))))].flat());
    const wrong = probes.filter(({ isAllowed, probe: { token } }) =>
      isAllowed ? !seen.has(token) : seen.has(`heard ${token}`),
    );
    assert.deepEqual(
      wrong.map(({ isAllowed, probe }) => `${probe.token} should be ${isAllowed ? "allowed" : "denied"}`),
      [],
      `WEFT_SEED=${seed}: ${JSON.stringify([app, side])}\n${wrong.map(({ probe }) => probe.token).join("\n")}`,
    );
    count.all += probes.length;
    count.denied += probes.filter(({ isAllowed }) => !isAllowed).length;
  }
  console.log(`${count.all} probes agree with the model, and ${count.denied} of them are denied`);
  // Host processes can reach a published port despite a deny-all policy, wherever the tasks run.
  await one.client.applyPolicies({ Policies: [{ name: "closed", network: "app", select: {}, ingress: [] }] });
  for (const node of nodes) {
    const probes = ["1", "2"].map(
      (token) => ({ token, address: "127.0.0.1", protocol: "tcp", port: 8006, ms: 20_000 }) as const,
    );
    assert.deepEqual(await prober(node, [])(probes), ["1", "2"]);
  }
  // A CIDR's `except` list must match a Docker container even if its traffic uses docker_gwbridge.
  await two.client.removePolicies({
    Names: (await two.client.policies({ filters: { network: ["side"] } })).map(({ Name }) => Name),
  });
  for (const [except, ms, expected] of [
    ["10.72.0.0/24", 20_000, ["1"]],
    ["10.71.0.0/24", 1200, []],
  ] as const) {
    const peers = [{ cidr: "0.0.0.0/0", except: [except] }];
    for (const [rules, client, port] of [
      [{ ingress: [{ from: peers }] }, "d3", 8004],
      [{ egress: [{ to: peers }] }, "w3", 8005],
    ] as const) {
      await two.client.applyPolicies({
        Policies: [Policy.parse({ name: "outside", network: "side", select: {}, ...rules })],
      });
      const { send } = parties.find(({ name }) => name === client) ?? assert.fail();
      const output = await send([{ token: "1", address: two.ipv4, protocol: "tcp", port, ms }]);
      assert.deepEqual(
        output.filter((line) => line === "1"),
        expected,
        `${client} except ${except}`,
      );
    }
  }
  for (const node of nodes) assert.equal(await node.ok("drift", "--format", "json"), "[]");
  for (const netns of places) await netns.end();
  await one.ok("rm", "-f", "w1");
  await two.ok("rm", "-f", "w2", "w3");
  await shell(lab, three, "podman rm -af -t 0");
  await removeDocker(lab, two);
});
