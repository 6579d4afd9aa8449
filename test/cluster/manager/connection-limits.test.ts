import assert from "node:assert/strict";
import { Socket } from "node:net";
import { test } from "node:test";
import { ConnectionLimits, sourceOf } from "../../../src/cluster/manager/connection-limits.ts";
import { systemClock } from "../../../src/core/index.ts";

const recorded = "192.0.2.1";

/** Returns the limits of a manager that knows one node, on a clock that stands still between the calls of `pass`. */
function manager() {
  let now = 0;
  let remotePort = 0;
  const nodes = [{ address: recorded, holder: "at home" }];
  const limits = new ConnectionLimits({ ...systemClock, monotonic: () => now }, () => nodes);
  const from = (address: string): Socket =>
    Object.defineProperties(new Socket(), {
      remoteAddress: { value: address },
      remotePort: { value: ++remotePort },
    });
  /** Returns the connections that got a handshake. */
  const connect = (address: string, count: number) =>
    Array.from({ length: count }, () => from(address)).filter((socket) => limits.accepts(socket));
  const admit = (address: string, count: number) =>
    connect(address, count).map((socket) => {
      limits.admit(socket, address === recorded ? "at home" : "elsewhere");
      return socket;
    });
  const pass = (ms: number) => {
    now += ms;
  };
  return { nodes, connect, admit, pass };
}

const closedOf = (sockets: readonly Socket[]) =>
  sockets.flatMap(({ destroyed }, i) => (destroyed ? [i] : []));

test("an address gets its burst of handshakes and then its rate, and a node's address gets more", () => {
  for (const [address, burst, perSecond] of [
    ["198.51.100.1", 50, 10],
    [recorded, 1050, 110],
    [`::ffff:${recorded}`, 1050, 110],
  ] as const) {
    const { connect, pass } = manager();
    assert.equal(connect(address, 1100).length, burst, address);
    pass(1000);
    assert.equal(connect(address, 1100).length, perSecond, address);
  }
});

test("many outsiders share one quota of handshakes, and the nodes are outside of it", () => {
  const { connect, pass } = manager();
  const flood = () => Array.from({ length: 30 }, (_, i) => connect(`198.51.100.${i}`, 20)).flat().length;
  assert.deepEqual([flood(), connect(recorded, 1).length], [500, 1]);
  pass(1000);
  assert.equal(flood(), 100);
});

test("the address behind a NAT counts as the node's from its first admitted request as long as the manager lists it", () => {
  const { nodes, connect, admit, pass } = manager();
  const nat = "198.51.100.1";
  admit(nat, 1);
  assert.equal(connect(nat, 100).length, 100);
  nodes.push({ address: nat, holder: "elsewhere" });
  pass(1001);
  assert.equal(connect(nat, 100).length, 100);
  nodes.pop();
  pass(60_000);
  assert.equal(connect(nat, 100).length, 50);
});

test("a node gets no more handshakes by using more addresses, and takes none from a node whose address it claims", () => {
  const { nodes, connect, admit } = manager();
  nodes.unshift({ address: recorded, holder: "elsewhere" });
  const counts = ["198.51.100.1", "198.51.100.2"].map((address) => {
    admit(address, 1);
    return connect(address, 1100).length;
  });
  assert.deepEqual([...counts, connect(recorded, 1100).length], [1049, 49, 1050]);
});

test("among too many outsiders, the address with the most connections loses its oldest ones", () => {
  const { connect, admit } = manager();
  const admitted = admit("198.51.100.9", 1);
  const modest = [1, 2, 3, 4, 5, 6].flatMap((last) => connect(`198.51.100.${last}`, 35));
  const greedy = connect("198.51.100.7", 48);
  assert.deepEqual([admitted, modest, greedy].map(closedOf), [[], [], [0, 1]]);
});

test("outsiders with many addresses close no connection of a node that waits for its admission", () => {
  const { connect } = manager();
  const waiting = connect(recorded, 257);
  const outsiders = Array.from({ length: 258 }, (_, i) => connect(`2001:db8::${i}`, 1)).flat();
  assert.deepEqual([waiting, outsiders].map(closedOf), [[0], [0, 1]]);
});

test("a closed connection makes room", () => {
  const { connect } = manager();
  const [first, ...others] = connect(recorded, 256);
  others.pop()?.emit("close");
  connect(recorded, 1);
  assert.equal(first?.destroyed, false);
});

test("a node with too many connections loses its oldest one, but never to a thief at another address", () => {
  const { admit } = manager();
  const own = admit(recorded, 65);
  admit("198.51.100.1", 2);
  assert.deepEqual(closedOf(own), [0]);
});

test("a node gets no more connections by using more addresses", () => {
  const { admit } = manager();
  assert.deepEqual(closedOf([...admit("198.51.100.1", 33), ...admit("198.51.100.2", 33)]), [0, 1]);
});

test("only a mapped IPv4 address loses its prefix", () => {
  const source = (value: string) => sourceOf(Object.defineProperty(new Socket(), "remoteAddress", { value }));
  assert.deepEqual(["::ffff:192.0.2.1", "::ffff:1:2:3", "fd00::1"].map(source), [
    "192.0.2.1",
    "::ffff:1:2:3",
    "fd00::1",
  ]);
});
