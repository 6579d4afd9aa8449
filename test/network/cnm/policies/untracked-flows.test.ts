import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../../src/core/index.ts";
import { listConnections } from "../../../../src/network/cnm/policies/connections.ts";
import { untrackedFlows } from "../../../../src/network/cnm/policies/untracked-flows.ts";
import { startWatch } from "../../../../src/network/cnm/policies/watch.ts";
import { containerZone } from "../../../../src/network/policy-rules/index.ts";
import { idOf, RecordFixture } from "./record-fixture.ts";

/** Describes one end of a connection from client port 40000 to server port 80. */
function socket(address: string, peer: string, isServer: boolean) {
  const [port, peerPort] = isServer ? [80, 40_000] : [40_000, 80];
  return {
    address: parseAddress(address),
    port,
    peer: parseAddress(peer),
    peerPort,
    isServer,
    isClosing: false,
    idleMs: 0,
  };
}

function flow(client: string, dialed: string, { server = dialed, zone = 0 } = {}) {
  const [source, destination] = [parseAddress(client), parseAddress(dialed)];
  const original = { protocol: 6, source, sourcePort: 40_000, destination, destinationPort: 80, zone };
  return {
    id: 1,
    status: 2,
    tcpState: 3,
    zone,
    original,
    reply: { ...original, source: parseAddress(server), sourcePort: 80 },
  };
}

/** The entry that conntrack creates when the first packet it sees comes from the server. */
function reversedFlow(client: string, server: string) {
  const entry = flow(server, client);
  return { ...entry, original: { ...entry.original, sourcePort: 80, destinationPort: 40_000 } };
}

/** Summarizes each conntrack change as the number of deleted entries and the clients of the added ones. */
function changesIn({ effects }: RecordFixture): readonly string[] {
  return effects.flatMap((one) =>
    one.effect === "replace-flows"
      ? `delete ${one.deleted.length}, add ${one.added.map(({ original }) => original.source).join() || "none"}`
      : [],
  );
}

test("lists an overlay container's connections by inspecting its sockets", async () => {
  const fixture = new RecordFixture();
  const { facts } = fixture;
  const network = fixture.network("app", { scope: "global" });
  const db = "10.1.0.2";
  fixture.container("db", { app: db });
  fixture.container("coming", { app: "10.1.0.3" }, { handover: true });
  const service = { id: idOf("web"), network: network.id, name: "web", aliases: [], ports: [], open: [] };
  fixture.tables.services.set({ ...service, balance: "client", vips: [parseAddress("10.1.0.100")] });
  facts.sockets.set("coming", [socket("10.1.0.3", "10.1.0.9", false)]);
  facts.flows.set("db", [
    flow(db, "10.1.0.100", { server: "10.1.0.8" }),
    flow("203.0.113.1", db, { zone: 2 }),
  ]);
  const found = async (one: ReturnType<typeof socket>) => {
    facts.sockets.set("db", [one]);
    const flows = await untrackedFlows(fixture.context, network);
    return flows
      .map(({ original, zone }) =>
        `${original.source} ${original.destination} ${zone === containerZone ? "" : zone}`.trim(),
      )
      .join();
  };
  for (const [one, expected] of [
    [socket(db, "10.1.0.9", false), "10.1.0.2 10.1.0.9"],
    [socket(db, "10.1.0.9", true), "10.1.0.9 10.1.0.2"],
    [socket(db, "10.1.0.100", false), "10.1.0.2 10.1.0.8"],
    [socket(db, "203.0.113.1", true), "203.0.113.1 10.1.0.2 2"],
    [socket(db, "203.0.113.2", false), ""],
    [socket(db, "10.1.0.1", false), ""],
    [socket(db, db, true), ""],
    [socket("10.1.0.7", "10.1.0.9", false), ""],
  ] as const)
    assert.equal(await found(one), expected, JSON.stringify(one));
});

test("lists connections from container sockets when bridge traffic bypasses conntrack", async () => {
  const fixture = new RecordFixture();
  const { facts, context } = fixture;
  fixture.network("app");
  fixture.network("wire", { driver: "macvlan" });
  fixture.container("db", { app: "10.1.0.2", wire: "10.2.0.2" });
  facts.sockets.set("db", [
    socket("10.1.0.2", "10.1.0.9", false),
    socket("10.2.0.2", "10.2.0.9", false),
    { ...socket("10.1.0.2", "10.1.0.7", false), isClosing: true },
  ]);
  facts.flows.set("host", [
    flow("10.1.0.2", "10.1.0.8"),
    flow("10.1.0.2", "10.1.0.1"),
    flow("203.0.113.1", "10.1.0.2", { zone: 2 }),
  ]);
  const servers = async () => (await listConnections(context)).connections.map(({ server }) => server);
  assert.deepEqual(await servers(), ["10.1.0.1", "10.1.0.9"]);
  for (const name of ["iptables", "ip6tables"]) facts.sysctls.set(`net/bridge/bridge-nf-call-${name}`, "1");
  assert.deepEqual(await servers(), ["10.1.0.8", "10.1.0.1", "10.1.0.2"]);
  facts.sysctls.clear();
  fixture.setPolicy("app");
  assert.deepEqual(await servers(), ["10.1.0.1", "10.1.0.9"]);
});

test("tracks a connection in both directions if either end could be the server", async () => {
  const fixture = new RecordFixture();
  const network = fixture.network("app");
  fixture.container("web", { app: "10.1.0.2" });
  fixture.container("db", { app: "10.1.0.3" });
  const own = socket("10.1.0.3", "10.1.0.2", true);
  fixture.facts.sockets
    .set("web", [{ ...socket("10.1.0.2", "10.1.0.3", false), isServer: true }])
    .set("db", [own]);
  const policies = [{ name: "db", network: "app", select: { container: "db" }, ingress: [] }];
  const servers = async () => {
    fixture.context.policyState.watchers.clear();
    await startWatch(fixture.context, network, () => policies);
    return fixture.effects
      .splice(0)
      .flatMap((one) =>
        one.effect === "replace-flows" ? one.added.map(({ original }) => original.destination) : [],
      );
  };
  assert.deepEqual(await servers(), ["10.1.0.3", "10.1.0.2"]);
  for (const name of ["iptables", "ip6tables"])
    fixture.facts.sysctls.set(`net/bridge/bridge-nf-call-${name}`, "1");
  assert.deepEqual(await servers(), []);
  fixture.facts.sysctls.clear();
  assert.deepEqual(await servers(), []);
});

for (const [pickedUp, lostRaces, expected] of [
  ["not at all", 0, ["delete 0, add 10.1.0.9"]],
  ["from the client", 0, ["delete 0, add 10.1.0.9"]],
  ["from the server", 0, ["delete 0, add 10.1.0.9", "delete 1, add 10.1.0.9"]],
  ["from the server", 1, ["delete 0, add 10.1.0.9", "delete 1, add 10.1.0.9", "delete 1, add 10.1.0.9"]],
] as const)
  test(`adds a connection that opens just before tracking starts (picked up ${pickedUp}, ${lostRaces} lost races)`, async (t) => {
    const fixture = new RecordFixture();
    const { facts, context, effects } = fixture;
    const network = fixture.network("app");
    const [client, db] = ["10.1.0.9", "10.1.0.2"];
    fixture.container("db", { app: db });
    const correct = flow(client, db);
    const entries = {
      "not at all": [],
      "from the client": [correct],
      "from the server": [reversedFlow(client, db)],
    }[pickedUp];
    const isTracking = () => context.policyState.watchers.has(network.id);
    t.mock.method(facts, "connectedSockets", () => (isTracking() ? [socket(db, client, true)] : []));
    t.mock.method(facts, "trackedFlows", async () => {
      if (!isTracking()) return [];
      return effects.length > 1 + lostRaces ? [correct] : entries;
    });
    await startWatch(context, network);
    assert.deepEqual(changesIn(fixture), expected);
  });

test("deletes the entry of a connection that closes just before tracking starts", async (t) => {
  const fixture = new RecordFixture();
  const network = fixture.network("app");
  const [gone, staying, db] = ["10.1.0.8", "10.1.0.9", "10.1.0.2"];
  fixture.container("db", { app: db });
  const isTracking = () => fixture.context.policyState.watchers.has(network.id);
  t.mock.method(fixture.facts, "connectedSockets", () =>
    (isTracking() ? [staying] : [gone, staying]).map((client) => socket(db, client, true)),
  );
  t.mock.method(fixture.facts, "trackedFlows", async () =>
    isTracking() ? [gone, staying, "10.1.0.7"].map((client) => flow(client, db)) : [],
  );
  await startWatch(fixture.context, network);
  assert.deepEqual(changesIn(fixture), [`delete 0, add ${gone},${staying}`, "delete 1, add none"]);
});

test("the first policy corrects a client that posed as the server while flows were being watched", async (t) => {
  const fixture = new RecordFixture();
  const { facts, context, effects } = fixture;
  const network = fixture.network("app");
  const [web, db] = ["10.1.0.2", "10.1.0.3"];
  fixture.container("web", { app: web });
  fixture.container("db", { app: db });
  await startWatch(context, network);
  facts.sockets
    .set("web", [{ ...socket(web, db, false), isServer: true }])
    .set("db", [socket(db, web, true)]);
  t.mock.method(facts, "trackedFlows", async () => [
    effects.length < 2 ? reversedFlow(web, db) : flow(web, db),
  ]);
  await startWatch(context, network);
  assert.deepEqual(changesIn(fixture), []);
  await startWatch(context, network, () => [
    { name: "db", network: "app", select: { container: "db" }, ingress: [] },
  ]);
  assert.deepEqual(changesIn(fixture), [`delete 0, add ${web}`, `delete 1, add ${web}`]);
});

test("doesn't add a conntrack entry for a socket that the previous owner of an address left behind", async () => {
  const fixture = new RecordFixture();
  const network = fixture.network("app", { scope: "global" });
  fixture.container("db", { app: "10.1.0.2" });
  fixture.remote("old", "app", "10.1.0.8", { since: 1000 });
  fixture.remote("new", "app", "10.1.0.9", { since: 8000 });
  fixture.now = 10_000;
  const idle = (peer: string) => ({ ...socket("10.1.0.2", peer, true), idleMs: 5000 });
  fixture.facts.sockets.set("db", [idle("10.1.0.8"), idle("10.1.0.9")]);
  await startWatch(fixture.context, network);
  assert.deepEqual(changesIn(fixture), ["delete 0, add 10.1.0.8"]);
});
