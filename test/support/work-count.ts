// Catches performance regressions without timing anything. A test counts the work that each operation causes, once
// in a small system and once in a larger one. A count must neither grow with the system nor exceed its limit.

import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { Messenger } from "../../src/cluster/gossip/messenger.ts";
import { Watchers } from "../../src/core/store/watchers.ts";
import { Dump } from "../../src/linux/kernel/netlink/dump.ts";
import { NetlinkSocket } from "../../src/linux/kernel/netlink/index.ts";

/** From include/uapi/linux/netfilter/nfnetlink.h. */
const NFNL_SUBSYS_CTNETLINK = 1;

/** Amounts of work by kind, such as `{ "netlink requests": 12 }`. A missing kind means none. */
export type Work = Readonly<Record<string, number>>;

/** Counts work in this process until the test ends. */
export class WorkCounter {
  readonly #t: TestContext;
  #work: Record<string, number> = {};

  /** Counts netlink requests, dumped objects, store commits and writes, and gossip other than failure detection. */
  constructor(t: TestContext) {
    this.#t = t;
    for (const method of ["request", "batch", "requestAsync"] as const)
      this.watch(NetlinkSocket.prototype, method, (requests) => ({ "netlink requests": requests.length }));
    for (const method of ["get", "dump", "dumpAsync", "partialDump"] as const)
      this.watch(NetlinkSocket.prototype, method, () => ({ "netlink requests": 1 }));
    // The number of conntrack flows depends on traffic, such as the kernel's own multicast reports.
    this.watch(Dump.prototype, "take", ({ type }) =>
      type >> 8 === NFNL_SUBSYS_CTNETLINK ? {} : { "dumped objects": 1 },
    );
    this.watch(Watchers.prototype, "add", ({ writes }) => ({
      "store commits": 1,
      "store writes": writes.size,
    }));
    this.watch(Messenger.prototype, "notify", () => ({ "gossip messages": 1 }));
    this.watch(Messenger.prototype, "request", (_protocol, _to, { type }) =>
      type === "ping" || type === "compare" ? {} : { "gossip messages": 1 },
    );
  }

  add(work: Work): void {
    for (const [kind, amount] of Object.entries(work)) this.#work[kind] = (this.#work[kind] ?? 0) + amount;
  }

  /** Counts `workOf` the arguments on each call to a method. */
  watch<Owner extends object, Name extends keyof Owner & string>(
    owner: Owner,
    name: Name,
    workOf: (
      ...args: NonNullable<Owner[Name]> extends (...args: infer Args) => unknown ? Args : never
    ) => Work,
  ): void {
    const real = owner[name];
    assert.ok(typeof real === "function", `${name} is not a method`);
    const apply = (_: unknown, self: unknown, args: unknown[]) => {
      this.add(Reflect.apply(workOf, undefined, args));
      return Reflect.apply(real, self, args);
    };
    // t.mock would record a stack trace for each call, which is too slow here.
    Reflect.set(owner, name, new Proxy(real, { apply }));
    this.#t.after(() => {
      owner[name] = real;
    });
  }

  /** Returns the work since the last call. */
  take(): Work {
    const work = this.#work;
    this.#work = {};
    return work;
  }
}

export interface FlatWorkTest<Operation extends string> {
  readonly counter: WorkCounter;
  /** The most work that each operation may cause. */
  readonly limits: Readonly<Record<Operation, Work>>;
  /** Performs each operation once, through `measure`. */
  readonly round: (measure: <T>(name: Operation, run: () => Promise<T>) => Promise<T>) => Promise<void>;
  /** Makes the system larger. */
  readonly grow: () => Promise<void>;
  /** Waits for background work. */
  readonly settle: () => Promise<void>;
  /** How much a count may differ between the two sizes, for kinds that include periodic work. */
  readonly noise?: Work;
}

/** Fails with a line for each count that grows with the system or exceeds its limit. */
export async function assertFlatWork<Operation extends string>(test: FlatWorkTest<Operation>): Promise<void> {
  await measureRound(test); // the first use of a feature sets it up
  const small = await measureRound(test);
  await test.grow();
  const large = await measureRound(test);
  const problems = [...large].flatMap(([name, work]) =>
    Object.keys({ ...small.get(name), ...work }).flatMap((kind) => {
      const [before, after] = [small.get(name)?.[kind] ?? 0, work[kind] ?? 0];
      const [most, limit] = [Math.max(before, after), test.limits[name][kind] ?? 0];
      if (after > before + (test.noise?.[kind] ?? 0))
        return `${name}: ${kind} grew from ${before} to ${after} in a larger system`;
      return most > limit ? `${name}: ${most} ${kind}, but the limit is ${limit}` : [];
    }),
  );
  assert.deepEqual(
    [...large.keys()].sort(),
    Object.keys(test.limits).sort(),
    "an operation was not measured",
  );
  assert.ok(problems.length === 0, problems.join("\n"));
}

async function measureRound<Operation extends string>({
  counter,
  round,
  settle,
}: FlatWorkTest<Operation>): Promise<ReadonlyMap<Operation, Work>> {
  const measured = new Map<Operation, Work>();
  await round(async (name, run) => {
    await settle();
    counter.take();
    const result = await run();
    await settle();
    measured.set(name, counter.take());
    return result;
  });
  return measured;
}
