// `db` is a local container on an overlay network. Its peer's address changes hands while the kernel still has their
// connection, as a socket if the network isn't tracked, and as a conntrack entry if it is.
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../src/core/index.ts";
import { recordRemoteDeparture } from "../../../src/network/cnm/commit/policy-changes.ts";
import { listConnections, listDenials } from "../../../src/network/cnm/policies/connections.ts";
import { PolicyEvaluator } from "../../../src/network/cnm/policies/evaluator.ts";
import { FlowSampler } from "../../../src/policy/flows/flow-sampler.ts";
import { bridging, idOf, RecordFixture } from "../../network/cnm/policies/record-fixture.ts";

const [db, peer] = [parseAddress("10.1.0.2"), parseAddress("10.1.0.9")];
const states = { established: [3, 432_000], time_wait: [7, 120], close: [8, 10] } as const;

function setUp({ isTracked = true, options = {}, labels = {} } = {}) {
  const fixture = new RecordFixture();
  const { context, facts, tables } = fixture;
  context.drivers.set("overlay", { bridging });
  const network = fixture.network("app", { scope: "global", driver: "overlay", options });
  if (isTracked) context.policyState.watchers.set(network.id, 1);
  for (const [name, [, seconds]] of Object.entries(states))
    facts.sysctls.set(`net/netfilter/nf_conntrack_tcp_timeout_${name}`, String(seconds));
  fixture.container("db", { app: db }, { labels: { given: labels, ofImage: {} } });

  /** The kernel's connections by client port, which keep aging. */
  const connections = new Map();
  const syncKernel = () => {
    const all = [...connections].map(([port, { state, at, bytes, isInbound }]) => {
      const [tcpState, seconds] = states[state];
      const [source, destination] = isInbound ? [peer, db] : [db, peer];
      const original = { protocol: 6, source, sourcePort: port, destination, destinationPort: 80 };
      const reply = { protocol: 6, source: destination, sourcePort: 80, destination: source };
      const idleMs = fixture.now - at;
      const ports = isInbound ? { port: 80, peerPort: port } : { port, peerPort: 80 };
      return {
        flow: {
          id: port,
          status: 6,
          original,
          reply,
          tcpState,
          bytes,
          timeoutSeconds: seconds - 1 - idleMs / 1000,
        },
        socket: { address: db, peer, ...ports, isServer: isInbound, isClosing: false, idleMs },
      };
    });
    facts.flows.set("host", isTracked ? all.map(({ flow }) => flow) : []);
    facts.sockets.set(
      "db",
      all.map(({ socket }) => socket),
    );
  };
  const policies = {
    connections: () => {
      syncKernel();
      return listConnections(context);
    },
    denials: () => listDenials(context),
    evaluator: (proposed) =>
      proposed ? new PolicyEvaluator(context, () => proposed.policies) : fixture.judge(),
  };
  const deps = {
    controller: { policies },
    attempts: { failing: () => [] },
    clock: context.clock,
    hostnameOf: () => "",
  };
  const text = (flows) => flows.map(({ From, To }) => `${From.Name} ${To.Name}`);
  const follow = () => {
    const sampler = new FlowSampler(deps, { isAlone: true });
    return async () => text(await sampler.sample());
  };
  /** Wraps a step so that it happens two seconds after the previous one. */
  const later =
    (step) =>
    (...args) => {
      fixture.now += 2000;
      step(...args);
    };
  return {
    fixture,
    follow,
    list: () => follow()(),
    droppedByPolicy: async () => {
      const closed = [{ name: "closed", network: "app", select: {}, ingress: [], egress: [] }];
      return text(
        await new FlowSampler(deps, { isAlone: true }).deniedBy({ scope: "global", policies: closed }),
      );
    },
    join: later((name, more) => fixture.remote(name, "app", peer, { since: fixture.now, ...more })),
    joinLocally: later((name) => {
      fixture.container(name, { app: peer });
      const endpoint = tables.endpoints.get(idOf(`${name}-app`));
      tables.endpoints.set({ ...endpoint, join: { ...endpoint.join, since: fixture.now } });
    }),
    leave: later((name) => {
      recordRemoteDeparture(context, tables.remotes.get(name));
      tables.remotes.remove(name);
    }),
    send: later((port, { state = "established", isInbound = true } = {}) =>
      connections.set(port, { state, isInbound, at: fixture.now, bytes: fixture.now }),
    ),
    restartDaemon: () => {
      context.policyState.departed = [];
    },
  };
}

for (const isTracked of [true, false])
  for (const isInbound of [true, false]) {
    const what = `${isTracked ? "conntrack entry" : "socket"} of a remote ${isInbound ? "client" : "server"}`;
    const between = (name: string) => [isInbound ? `${name} db` : `db ${name}`];

    test(`the ${what} ends with it, and isn't inherited with its address`, async () => {
      const { join, leave, send, list, droppedByPolicy, restartDaemon } = setUp({ isTracked });
      const both = async () => [await list(), await droppedByPolicy()];
      join("worker");
      send(1, { isInbound });
      assert.deepEqual(await both(), [between("worker"), between("worker")]);
      leave("worker");
      assert.deepEqual(await both(), [[], []]);
      join("queue");
      assert.deepEqual(await both(), [[], []]);
      restartDaemon();
      assert.deepEqual(await both(), [[], []]);
      send(2, { isInbound });
      assert.deepEqual(await both(), [between("queue"), between("queue")]);
    });

    test(`the ${what} isn't inherited by a local container`, async () => {
      const { join, joinLocally, leave, send, list } = setUp({ isTracked });
      join("worker");
      send(1, { isInbound });
      leave("worker");
      joinLocally("queue");
      assert.deepEqual(await list(), []);
    });

    test(`the ${what} is omitted while its host is unresponsive`, async () => {
      const { join, send, list } = setUp({ isTracked });
      join("worker", { since: 0 });
      send(1, { isInbound });
      join("worker", { since: 0, silent: true });
      assert.deepEqual(await list(), []);
      join("worker", { since: 0 });
      assert.deepEqual(await list(), between("worker"));
    });
  }

test("a closed connection isn't inherited", async () => {
  const { join, leave, send, list } = setUp();
  join("job");
  send(1, { state: "time_wait" });
  assert.deepEqual(await list(), ["job db"]);
  leave("job");
  join("queue");
  assert.deepEqual(await list(), []);
});

test("retransmissions to a dead client, and the reset from the next owner of its address, are no flow", async () => {
  const { join, leave, send, follow, list } = setUp();
  const sample = follow();
  join("worker");
  send(1);
  assert.deepEqual(await sample(), ["worker db"]);
  leave("worker");
  send(1);
  assert.deepEqual(await sample(), []);
  join("queue");
  send(1, { state: "close" });
  assert.deepEqual([await sample(), await list()], [[], []]);
  send(2, { state: "close" });
  assert.deepEqual(await sample(), ["queue db"]);
});

test("a client that comes and goes between two samples is reported under its own name", async () => {
  const { join, leave, send, follow } = setUp();
  const sample = follow();
  await sample();
  join("job");
  send(1, { state: "time_wait" });
  leave("job");
  join("queue");
  send(2);
  assert.deepEqual(await sample(), ["job db", "queue db"]);
});

test("a denial stays with the remote container that was denied, or with nobody after a restart", async () => {
  const { fixture, join, leave, list, restartDaemon } = setUp();
  join("worker");
  const first = fixture.now;
  leave("worker");
  join("queue");
  const expiresInMs = first + 600_000 - fixture.now;
  fixture.facts.elements.set("policy/refused4", [{ key: [peer, db, "tcp", 80], packets: 1, expiresInMs }]);
  assert.deepEqual(await list(), ["worker db"]);
  restartDaemon();
  assert.deepEqual(await list(), [`${peer} db`]);
});

test("reports a peer without an endpoint only where weft doesn't assign every address", async () => {
  const flowsWith = (settings) => {
    const { send, list } = setUp(settings);
    send(1);
    return list();
  };
  assert.deepEqual(await flowsWith({}), []);
  assert.deepEqual(await flowsWith({ options: { lan: "" } }), [`${peer} db`]);
  assert.deepEqual(await flowsWith({ labels: { "weft.allowed-addresses": peer } }), [`${peer} db`]);
});

test("a container whose labels are unknown isn't mistaken for the previous owner of its address", async () => {
  const { join, leave, send, list } = setUp();
  join("worker");
  leave("worker");
  join("starting", { labels: undefined });
  send(1);
  assert.deepEqual(await list(), [`${peer} db`]);
});
