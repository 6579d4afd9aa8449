import assert from "node:assert/strict";
import { test } from "node:test";
import { EndpointGossip, membershipProfile } from "../../../src/cluster/endpoints/endpoint-gossip.ts";
import { Keyring, Membership } from "../../../src/cluster/gossip/index.ts";
import { type Id, parseAddress, parseMac } from "../../../src/core/index.ts";
import { MemoryNetwork } from "../gossip/simulation/memory-network.ts";
import { seededRandom } from "../gossip/simulation/seeded-random.ts";
import { VirtualTime } from "../gossip/simulation/virtual-time.ts";

const id = (digit: number) => digit.toString(16).padStart(64, "0") as Id; // 64 hexadecimal digits
const network = id(15);
const keys = [Buffer.alloc(32, 7)];
const socket = (node: number) => ({ address: parseAddress(`192.0.2.${node}`), port: 7946 });
const web = id(0xa);
const db = id(0xb);
const endpoint = (node: number, endpointId: Id, name: string) => ({
  id: endpointId,
  network,
  names: [name],
  addresses: [parseAddress(`10.0.0.${node}`)],
  macAddress: parseMac(`02:42:0a:00:00:0${node}`),
});

/** Gossip nodes on a simulated network, with a log of the updates each one receives. */
class Nodes {
  readonly time = new VirtualTime();
  readonly #random = seededRandom(3);
  readonly network = new MemoryNetwork(this.time, this.#random, { delay: [1, 5] });
  readonly events = new Map<number, string[]>();
  /** Nodes that are missing from the cluster records. */
  readonly unrecorded = new Set<string>();
  /** Logged reasons for rejected messages. */
  readonly warnings: string[] = [];
  /** Whether endpoint changes are recorded in `events`. */
  listens = true;

  async start(node: number, { isRecorded = true } = {}): Promise<EndpointGossip> {
    const events: string[] = [];
    this.events.set(node, events);
    if (!isRecorded) this.unrecorded.add(id(node));
    const gossip: EndpointGossip = new EndpointGossip({
      node: id(node),
      vtep: socket(node).address,
      epoch: () => "e".repeat(28),
      transport: this.network.transport(socket(node)),
      environment: {
        timers: this.time,
        random: this.#random,
        log: { warn: (_message, { reason }) => this.warnings.push(String(reason)), info: () => {} },
      },
      keys,
      isNode: (name) => name === id(node) || !this.unrecorded.has(name),
      nodeAt: (address) => address,
      onChange: (_network, owner, ended) => {
        if (!this.listens) return;
        const shown = gossip.endpoints(network).filter((one) => one.node === owner);
        if (ended !== undefined) events.push(`end of ${ended === web ? "web" : "db"}`);
        else if (shown.length === 0) events.push(`silence of ${owner === id(1) ? "web" : "db"}`);
        else events.push(...shown.map(({ names, addresses, vtep }) => `${names} at ${addresses} on ${vtep}`));
      },
      onInvalid: (_owner, why) => events.push(why),
    });
    gossip.start();
    const joined = node === 1 ? undefined : gossip.join([socket(1)]);
    await this.time.run(1000);
    await joined;
    return gossip;
  }

  /** Starts a gossip member on a custom port. Returns a function that counts its received packets. */
  async startAtPort(node: number, port: number): Promise<() => number> {
    const transport = this.network.transport({ ...socket(node), port });
    const environment = { timers: this.time, random: this.#random, log: { warn: () => {}, info: () => {} } };
    const keyring = new Keyring(keys);
    const member = new Membership({
      name: id(node),
      transport,
      environment,
      keyring,
      profile: membershipProfile,
    });
    member.start();
    const joined = member.join([socket(1)]);
    await this.time.run(1000);
    await joined;
    return () => member.counters.packetsReceived;
  }

  /** Returns the updates a node has received since the last call. */
  updates(node: number): readonly string[] {
    return this.events.get(node)?.splice(0) ?? [];
  }
}

test("gossips endpoint changes only to nodes on the same network", async () => {
  const nodes = new Nodes();
  const [one, two] = [await nodes.start(1), await nodes.start(2)];
  await nodes.start(3);
  one.publish(endpoint(1, web, "web"));
  two.publish(endpoint(2, db, "db"));
  await nodes.time.run(2000);
  assert.deepEqual(nodes.updates(1), ["db at 10.0.0.2 on 192.0.2.2"]);
  assert.deepEqual(nodes.updates(2), ["web at 10.0.0.1 on 192.0.2.1"]);
  assert.deepEqual(nodes.updates(3), [], "node 3 is not on the network");

  nodes.network.partition(
    (from, to) => (from.address === socket(2).address) !== (to.address === socket(2).address),
  );
  await nodes.time.run(60_000);
  assert.deepEqual(nodes.updates(1), ["silence of db"]);
  nodes.network.heal();
  await nodes.time.run(60_000);
  assert.deepEqual(nodes.updates(1), ["db at 10.0.0.2 on 192.0.2.2"]);
  assert.deepEqual(nodes.updates(2), ["silence of web", "web at 10.0.0.1 on 192.0.2.1"]);

  two.retract({ network, id: db });
  await nodes.time.run(2000);
  assert.deepEqual(nodes.updates(1), ["end of db"]);
  one.leaveNetwork(network);
  await nodes.time.run(2000);
  assert.deepEqual(nodes.updates(2), ["end of web"]);
});

test("reports an invalid endpoint from a peer only once", async () => {
  const nodes = new Nodes();
  const [one, two] = [await nodes.start(1), await nodes.start(2)];
  nodes.listens = false;
  one.publish(endpoint(1, web, "web"));
  two.publish(endpoint(2, db, ""));
  await nodes.time.run(2000);
  assert.deepEqual(nodes.updates(1), ["field names is invalid or too long"]);
  assert.deepEqual([one.endpoints(network).length, nodes.updates(1)], [1, []]);
});

test("ignores gossip from a peer that is not yet a registered cluster node", async () => {
  const nodes = new Nodes();
  const [one, two] = [await nodes.start(1), await nodes.start(2)];
  one.publish(endpoint(1, web, "web"));
  const three = await nodes.start(3, { isRecorded: false });
  three.publish(endpoint(3, db, "db"));
  await nodes.time.run(60_000);
  assert.deepEqual([one.isAlive(id(3)), two.isAlive(id(3)), nodes.updates(1)], [false, false, []]);
  nodes.unrecorded.clear();
  const joined = one.join([socket(3)]);
  await nodes.time.run(2000);
  await joined;
  assert.deepEqual(nodes.updates(1), ["db at 10.0.0.3 on 192.0.2.3"]);
});

test("ignores a peer that advertises the wrong gossip port", async () => {
  const nodes = new Nodes();
  const one = await nodes.start(1);
  await nodes.start(2);
  const received = await nodes.startAtPort(3, 2377);
  await nodes.time.run(10_000);
  assert.deepEqual([one.addressOf(id(2)), one.addressOf(id(3)), received()], ["192.0.2.2", undefined, 0]);
});

test("still receives endpoints on a shared network from a peer that has joined too many networks", async () => {
  const nodes = new Nodes();
  const [one, two] = [await nodes.start(1), await nodes.start(2)];
  for (let i = 0; i < 600; i++) void two.joinNetwork(id(0x100 + i));
  await nodes.time.run(60_000);
  assert.ok(nodes.warnings.includes("networks-full"), nodes.warnings.join());
  one.publish(endpoint(1, web, "web"));
  two.publish(endpoint(2, db, "db"));
  await nodes.time.run(2000);
  assert.deepEqual(nodes.updates(1), ["db at 10.0.0.2 on 192.0.2.2"]);
});
