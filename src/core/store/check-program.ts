// Prints each entry of the store in the given directory as a JSON line, and then a `CheckResult`. Runs as a
// separate process because LMDB can crash with SIGSEGV or SIGBUS on a corrupt file.
import { writeFileSync } from "node:fs";
import { open } from "lmdb";
import { messageOf } from "../index.ts";
import type { CheckedStore, CheckLine, CheckResult } from "./check-store.ts";
import { checkKey } from "./key.ts";
import { checkIntegrity } from "./lmdb-database.ts";
import { isVersion } from "./schema.ts";
import { decodeValue } from "./value.ts";

function check(dir: string): CheckedStore {
  const root = open<string, string>(dir, {
    encoding: "string",
    noSubdir: false,
    maxDbs: 2,
    readOnly: true,
  });
  // An initialized store has both tables. lmdb returns undefined for a missing table, although its types
  // don't say so.
  const options = { encoding: "string", create: false } as const;
  const meta: ReturnType<typeof root.openDB<string, string>> | undefined = root.openDB("meta", options);
  const data: typeof meta = root.openDB("data", options);
  if (meta === undefined || data === undefined) throw new Error("no weft tables found");
  checkIntegrity(root, [data, meta]);
  const schema = Number(meta.get("schema"));
  const revision = Number(meta.get("revision") ?? "0");
  if (!isVersion(schema) || !Number.isSafeInteger(revision)) throw new Error("invalid metadata");
  let entries = 0;
  for (const { key, value } of data.getRange({})) {
    checkKey(key);
    print({ key, value: decodeValue(key, value) });
    entries++;
  }
  return { schema, revision, entries };
}

function result(): CheckResult {
  try {
    return check(process.argv[2] ?? "");
  } catch (error) {
    // Report the underlying cause, since checkStore() appends its own recovery advice.
    return { error: messageOf((error instanceof Error && error.cause) || error) };
  }
}

function print(line: CheckLine): void {
  writeFileSync(1, `${JSON.stringify(line)}\n`);
}

print(result());
