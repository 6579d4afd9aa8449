import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { open } from "lmdb";
import { LmdbStore, type Store, type Transaction } from "../src/core/store/index.ts";

/** One table row: a label and a formatted value with its unit. */
export interface StoreFigure {
  readonly what: string;
  readonly figure: string;
}

const record = (i: number) => ({
  id: "a1b2c3d4".repeat(8),
  name: `network-${i}`,
  state: "ready",
  options: { "com.docker.network.bridge.name": `weft${i}` },
});

function putThree(tx: Transaction, name: string): void {
  for (let i = 0; i < 3; i++) tx.put(`${name}/${i}`, record(i));
}

/** Compares store transactions with raw LMDB, on the disk that backs the temp directory. */
export async function storeFigures(): Promise<readonly StoreFigure[]> {
  using dir = mkdtempDisposableSync(join(tmpdir(), "weft-bench-store-"));
  await using store = await LmdbStore.open({
    path: join(dir.path, "weft"),
    schema: { version: 1, migrations: [] },
  });
  return [
    await rawLmdb(join(dir.path, "lmdb")),
    await oneAtATime(store),
    await manyInOne(store),
    await concurrent(store),
    reading(store),
  ];
}

/** Baseline: times a transaction with three puts, using the lmdb package with the store's flags. */
async function rawLmdb(path: string): Promise<StoreFigure> {
  const flags = { noSubdir: false, overlappingSync: false, eventTurnBatching: false };
  const raw = open<string, string>(path, { ...flags, encoding: "string" });
  const times = await repeat(500, (n) =>
    raw.childTransaction(() => {
      for (let i = 0; i < 3; i++) raw.putSync(`${n}/${i}`, JSON.stringify(record(i)));
    }),
  );
  await raw.close();
  return { what: "raw lmdb: one transaction with 3 puts", figure: spread(times) };
}

async function oneAtATime(store: Store): Promise<StoreFigure> {
  const times = await repeat(500, (n) => store.transact((tx) => putThree(tx, `one/${n}`)));
  return { what: "one transaction with 3 puts", figure: spread(times) };
}

async function manyInOne(store: Store): Promise<StoreFigure> {
  const times = await repeat(20, (n) =>
    store.transact((tx) => {
      for (let i = 0; i < 1000; i++) tx.put(`many/${n}/${i}`, record(i));
    }),
  );
  return { what: "one transaction with 1,000 puts", figure: spread(times) };
}

async function concurrent(store: Store): Promise<StoreFigure> {
  const times = await repeat(20, (n) =>
    Promise.all(Array.from({ length: 1000 }, (_, i) => store.transact((tx) => putThree(tx, `at/${n}/${i}`)))),
  );
  return { what: "1,000 concurrent transactions with 3 puts, until durable", figure: spread(times) };
}

function reading(store: Store): StoreFigure {
  const count = 100_000;
  const start = performance.now();
  for (let i = 0; i < count; i++) store.get("one/7/1");
  return { what: "get", figure: `${(((performance.now() - start) * 1000) / count).toFixed(2)} µs` };
}

/** Returns the sorted durations of `count` runs, in ms. */
async function repeat(count: number, run: (n: number) => Promise<unknown>): Promise<number[]> {
  const times: number[] = [];
  for (let n = 0; n < count; n++) {
    const start = performance.now();
    await run(n);
    times.push(performance.now() - start);
  }
  return times.sort((a, b) => a - b);
}

function spread(sorted: readonly number[]): string {
  const at = (part: number) => (sorted[Math.floor(sorted.length * part)] ?? 0).toFixed(2);
  return `median ${at(0.5)} ms, p95 ${at(0.95)} ms`;
}

if (process.argv[1] !== undefined && import.meta.url === pathToFileURL(process.argv[1]).href) {
  for (const { what, figure } of await storeFigures()) console.log(`${what.padEnd(62)} ${figure}`);
}
