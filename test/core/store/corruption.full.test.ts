import assert from "node:assert/strict";
import { copyFileSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { isWeftError } from "../../../src/core/index.ts";
import { checkStore, LmdbStore, type Schema } from "../../../src/core/store/index.ts";
import { seededRandom } from "../../network/cnm/deterministic.ts";
import { temporaryDir } from "./temporary-dir.ts";

const schema: Schema = { version: 1, migrations: [] };
const pageBytes = 4096;
const entries = 16;

/** Corruption patterns. Each maps a page number and its original contents to corrupt contents. */
const kinds: Readonly<Record<string, (page: number, original: Buffer) => Uint8Array>> = {
  zeros: () => Buffer.alloc(pageBytes),
  ones: () => Buffer.alloc(pageBytes, 0xff),
  garbage: (page) => seededRandom(`page ${page}`).bytes(pageBytes),
  // Corrupt the page's entry offsets so that they point at the wrong data or outside the file.
  "other offsets": (page, original) => withBytes(original, 24, seededRandom(`offsets ${page}`).bytes(40)),
  "one other offset": (page, original) => withBytes(original, 24, seededRandom(`offset ${page}`).bytes(2)),
};

describe("corrupt store file", () => {
  test("never silently loses entries, no matter which page is corrupted or truncated", async (t) => {
    const path = temporaryDir(t);
    const store = await LmdbStore.open({ path, schema });
    // Use multiple commits so that the file also contains stale pages.
    for (let i = 0; i < entries; i++)
      await store.transact((tx) => tx.put(`entry/${i}`, { text: "x".repeat(900), number: i }));
    await store.close();
    const file = join(path, "data.mdb");
    const intact = join(temporaryDir(t), "whole");
    copyFileSync(file, intact);
    const pages = readFileSync(intact).length / pageBytes;
    let detected = 0;
    const check = async (what: string, damage: () => void) => {
      copyFileSync(intact, file);
      rmSync(join(path, "lock.mdb"), { force: true });
      damage();
      const outcome: unknown = await checkStore({ path, schema }).catch((error: unknown) => error);
      if (isWeftError(outcome, "STORE")) {
        detected++;
        assert.match(
          outcome.message,
          /\. Restore from a backup$|is incomplete: its creation was interrupted/,
          what,
        );
      } else assert.deepEqual(outcome, { schema: 1, revision: entries, entries }, what);
    };
    for (let page = 0; page < pages; page++) {
      await check(`cut after ${page}`, () => truncateSync(file, page * pageBytes));
      for (const [kind, contentOf] of Object.entries(kinds)) {
        await check(`${kind} in page ${page}`, () => {
          const bytes = readFileSync(intact);
          const original = bytes.subarray(page * pageBytes, (page + 1) * pageBytes);
          bytes.set(contentOf(page, original), page * pageBytes);
          writeFileSync(file, bytes);
        });
      }
    }
    assert.ok(detected > pages, `only ${detected} of ${6 * pages} corruptions were detected`);
  });
});

function withBytes(page: Buffer, at: number, bytes: Uint8Array): Buffer {
  const changed = Buffer.from(page);
  changed.set(bytes, at);
  return changed;
}
