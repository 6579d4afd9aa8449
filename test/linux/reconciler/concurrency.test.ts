import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryStore } from "../../../src/core/store/index.ts";
import { MemoryKernel } from "../../../src/linux/kernel/index.ts";
import {
  Journal,
  Reconciler,
  type ResourceHandler,
  type ResourceObject,
  resourceRanks,
} from "../../../src/linux/reconciler/index.ts";
import { element, fileDir, netnsDir, resource, table, wanted } from "./objects.ts";
import { gate, kernelError } from "./reconciler-fixture.ts";

/** A handler whose acquire() waits for a promise that the test controls, and fails if it rejects. */
class SlowHandler implements ResourceHandler {
  readonly concurrent = true;
  readonly type: string;
  readonly rank: number;
  readonly #log: string[];
  readonly #delay: Promise<void>;

  constructor(log: string[], delay: Promise<void>, type = "slow", rank: number = resourceRanks.listener) {
    this.#log = log;
    this.#delay = delay;
    this.type = type;
    this.rank = rank;
  }

  async acquire({ id }: ResourceObject): Promise<void> {
    this.#log.push(`begin ${id}`);
    await this.#delay;
    this.#log.push(`acquire ${id}`);
  }

  async release({ id }: ResourceObject): Promise<void> {
    this.#log.push(`release ${id}`);
  }
}

/**
 * Creates a reconciler that logs its steps. Acquiring a "slow" resource waits for the promise that the
 * callback returns. The callback's argument resolves once the nftables element is written.
 */
function slowWorld(delay: (written: Promise<void>) => Promise<void>) {
  const log: string[] = [];
  const kernel = new MemoryKernel();
  const written = gate();
  const slow = new SlowHandler(log, delay(written.opened));
  const names = new SlowHandler(log, Promise.resolve(), "name", resourceRanks.name);
  const journal = new Journal(new MemoryStore());
  const reconciler = new Reconciler({ kernel, journal, handlers: [slow, names], netnsDir, fileDir });
  kernel.onOperation = ({ op, object }) => {
    log.push(`${op} ${object.kind}`);
    if (object.kind === "nft-element") written.open();
    return undefined;
  };
  return { log, kernel, reconciler, written: written.opened };
}

const plan = new Map([
  [
    "box",
    wanted(resource("ports", { type: "slow" }), table(), element("one"), resource("name", { type: "name" })),
  ],
]);

test("writes firewall rules without waiting for host ports to be bound", async () => {
  const acquired = gate();
  const { log, reconciler, written } = slowWorld(() => acquired.opened);
  const change = reconciler.change(plan);
  await written;
  assert.deepEqual(log, ["begin ports", "create nft-table", "create nft-element"]);
  acquired.open();
  await change;
  assert.deepEqual(log.slice(3), ["acquire ports", "begin name", "acquire name"]);
});

test("binds host ports in parallel before registering any DNS names", async () => {
  const acquired = gate();
  const { log, reconciler } = slowWorld(() => acquired.opened);
  const things = [
    resource("a", { type: "slow" }),
    resource("b", { type: "slow" }),
    resource("n", { type: "name" }),
  ];
  const change = reconciler.change(new Map([["box", wanted(...things, resource("m", { type: "name" }))]]));
  await new Promise((resolve) => setImmediate(resolve));
  assert.deepEqual(log, ["begin a", "begin b"]);
  acquired.open();
  await change;
  const rest = ["acquire a", "acquire b", "begin n", "begin m", "acquire n", "acquire m"];
  assert.deepEqual(log.slice(2), rest);
});

test("writes no firewall rules if binding a port fails immediately", async () => {
  const { log, reconciler } = slowWorld(() => Promise.reject(new Error("taken")));
  await assert.rejects(reconciler.change(plan), /taken/);
  assert.deepEqual(log, ["begin ports"]);
});

test("rolls back the firewall rules if binding a port fails after they are written", async () => {
  const { log, kernel, reconciler } = slowWorld(async (written) => {
    await written;
    throw new Error("no thread");
  });
  await assert.rejects(reconciler.change(plan), /no thread/);
  assert.deepEqual(kernel.all(), []);
  assert.deepEqual(log, [
    "begin ports",
    "create nft-table",
    "create nft-element",
    "delete nft-table", // the element disappears with its table
  ]);
});

test("releases a bound port if the kernel rejects the firewall rules", async () => {
  const rejected = gate();
  const { log, kernel, reconciler } = slowWorld(() => rejected.opened);
  const error = kernelError();
  kernel.onOperation = ({ op, object }) => {
    if (op !== "create" || object.kind !== "nft-element") return undefined;
    rejected.open();
    return error;
  };
  await assert.rejects(reconciler.change(plan), error);
  assert.deepEqual(log, ["begin ports", "acquire ports", "release ports"]);
  assert.deepEqual(kernel.all(), []);
});
