import assert from "node:assert/strict";
import { test } from "node:test";
import { isKernelError } from "../../../../../src/linux/kernel/kernel-error.ts";
import {
  addChain,
  addElements,
  addRule,
  addSet,
  addTable,
  type Change,
  commit,
  createTable,
  deleteChain,
  deleteElements,
  deleteRule,
  deleteSet,
  deleteTable,
  flushChain,
  flushSet,
  getGeneration,
  jump,
  listElements,
  listRules,
  rule,
  type SetElement,
  type SetType,
} from "../../../../../src/linux/kernel/netlink/nftables/index.ts";
import { NETLINK_NETFILTER, type NetlinkSocket } from "../../../../../src/linux/kernel/netlink/socket.ts";
import { withNetns } from "../../../../support/netns-fixture.ts";
import { readTable } from "./read-table.ts";
import { firewall } from "./rule-sets.ts";

const table = { family: "inet", table: "t" } as const;
const ports = { ...table, set: "ports" };
const portsType = {
  key: ["ipv4_addr", "inet_proto", "inet_service"],
  data: ["ipv4_addr", "inet_service"],
} as const satisfies SetType;
const nets = { ...table, set: "nets" };
const netsType = { key: ["ipv4_addr"], interval: true } as const satisfies SetType;
const one = { ...table, chain: "one" };
const two = { ...table, chain: "two" };

const setup: readonly Change[] = [
  ...addTable(table),
  ...addSet(ports, portsType),
  ...addSet(nets, netsType),
  ...addChain(one),
  ...addChain(two),
];

function published(index: number): SetElement {
  const address = `10.${(index >> 16) & 255}.${(index >> 8) & 255}.${index & 255}`;
  return { key: [address, "tcp", 80], data: ["192.0.2.1", index % 65536] };
}

const many = Array.from({ length: 10_000 }, (_, i) => published(i));

function inNamespace(work: (socket: NetlinkSocket) => void): Promise<void> {
  return withNetns(1, ([host]) => work(host.netlink(NETLINK_NETFILTER)));
}

const texts = (elements: readonly SetElement[]) =>
  elements.map((one) => JSON.stringify([one.key, one.data])).sort();

/** Matches a kernel error with the given errno whose message names `object`. */
const failsWith = (name: string, object: RegExp) => (error: unknown) =>
  isKernelError(error, name) && object.test(error.message);

test("commits 10,000 set elements in one transaction", () =>
  inNamespace((socket) => {
    const changes = [...setup, ...addElements(ports, portsType, many)];
    assert.ok(changes.length > setup.length + 5); // a netlink attribute holds at most 64 KiB
    commit(socket, changes);
    const found = listElements(socket, ports, portsType);
    assert.deepEqual(texts(found), texts(many));
    assert.equal(found.length, many.length);
    commit(socket, deleteElements(ports, portsType, many));
    assert.deepEqual(listElements(socket, ports, portsType), []);
  }));

test("lists every element while the kernel is resizing the set's hash table", async () => {
  for (let round = 0; round < 10; round++)
    await inNamespace((socket) => {
      commit(socket, [...setup, ...addElements(ports, portsType, many)]);
      const keys = listElements(socket, ports, portsType).map(({ key }) => String(key));
      assert.equal(keys.length, many.length);
      assert.equal(new Set(keys).size, many.length);
    });
});

test("rejects adding an existing map key with a different value", () =>
  inNamespace((socket) => {
    commit(socket, [...setup, ...addElements(ports, portsType, [published(1)])]);
    commit(socket, addElements(ports, portsType, [published(1)]));
    const other = { ...published(1), data: ["192.0.2.2", 1] } as const;
    assert.throws(
      () => commit(socket, addElements(ports, portsType, [other])),
      failsWith("EEXIST", /10\.0\.0\.1/),
    );
  }));

test("rejects an overlapping interval and names it in the error", () =>
  inNamespace((socket) => {
    commit(socket, [...setup, ...addElements(nets, netsType, [{ key: ["10.0.0.0/8"] }])]);
    assert.throws(
      () => commit(socket, addElements(nets, netsType, [{ key: ["10.1.0.0/16"] }])),
      failsWith("EEXIST", /element 10\.1\.0\.0\/16 of set inet t nets/),
    );
    assert.deepEqual(listElements(socket, nets, netsType), [{ key: ["10.0.0.0/8"] }]);
  }));

const hook = { type: "filter", hook: "input", priority: 0, policy: "accept" } as const;

interface FailureCase {
  readonly what: string;
  readonly changes: () => readonly Change[];
  readonly errno: string;
  readonly object: RegExp;
}

const failures: readonly FailureCase[] = [
  {
    what: "creating a table twice",
    changes: () => addTable(table, { exclusive: true }),
    errno: "EEXIST",
    object: /NFT_MSG_NEWTABLE table inet t:/,
  },
  {
    what: "deleting a missing element",
    changes: () => deleteElements(ports, portsType, [published(5)]),
    errno: "ENOENT",
    object: /element 10\.0\.0\.5 \. tcp \. 80 of set inet t ports/,
  },
  {
    what: "deleting a missing set",
    changes: () => deleteSet({ ...table, set: "absent" }),
    errno: "ENOENT",
    object: /set inet t absent/,
  },
  {
    what: "deleting a missing rule",
    changes: () => deleteRule({ ...one, handle: 4711n }),
    errno: "ENOENT",
    object: /rule inet t one handle 4711/,
  },
  {
    what: "jumping to a missing chain",
    changes: () => addRule(one, rule("inet", [jump("absent")])),
    errno: "ENOENT",
    object: /rule in chain inet t one/,
  },
  {
    what: "creating a jump loop",
    // The kernel only detects loops that are reachable from a base chain.
    changes: () => [
      ...addChain({ ...table, chain: "input", hook }),
      ...addRule({ ...table, chain: "input" }, rule("inet", [jump("one")])),
      ...addRule(one, rule("inet", [jump("two")])),
      ...addRule(two, rule("inet", [jump("one")])),
    ],
    errno: "EMLINK",
    object: /NFT_MSG_NEWRULE rule in chain inet t two/,
  },
  {
    what: "deleting a jump target",
    changes: () => [...addRule(one, rule("inet", [jump("two")])), ...deleteChain(two)],
    errno: "EBUSY",
    object: /chain inet t two/,
  },
];

for (const { what, changes, errno, object } of failures) {
  test(`${what} fails with ${errno} and rolls back the batch`, () =>
    inNamespace((socket) => {
      commit(socket, setup);
      const before = readTable(socket, table);
      const validChange = addSet({ ...table, set: "innocent" }, { key: ["mark"] });
      assert.throws(() => commit(socket, [...validChange, ...changes()]), failsWith(errno, object));
      assert.deepEqual(readTable(socket, table), before);
    }));
}

test("flushes chains and sets", () =>
  inNamespace((socket) => {
    commit(socket, [...setup, ...addElements(ports, portsType, [published(1)])]);
    const jumps = rule("inet", [jump("two")]);
    commit(socket, [...addRule(one, jumps), ...addRule(one, jumps)]);
    assert.equal(listRules(socket, table, "one").length, 2);
    commit(socket, [...flushChain(one), ...flushSet(ports)]);
    assert.equal(listRules(socket, table, "one").length, 0);
    assert.deepEqual(listElements(socket, ports, portsType), []);
  }));

test("the socket is still usable after a rejected transaction", () =>
  inNamespace((socket) => {
    assert.throws(() => commit(socket, deleteTable(table)));
    commit(socket, createTable(firewall));
    assert.deepEqual(readTable(socket, firewall), firewall);
  }));

test("an empty change list does not start a transaction", () =>
  inNamespace((socket) => {
    const generation = getGeneration(socket);
    commit(socket, []);
    assert.equal(getGeneration(socket), generation);
  }));
