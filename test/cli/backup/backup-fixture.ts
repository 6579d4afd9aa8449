import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { weft } from "../cli-fixture.ts";

/** Backup contents, sized to span two full 64 KiB age encryption chunks and a partial one. */
export const data = randomBytes(2 * 65_536 + 100);
async function* backup() {
  yield data;
}
/** A daemon whose backups contain {@link data}. */
export const service = { backup, backupCluster: async () => backup(), nodes: async () => [] };

/** Creates a temporary directory with two age key pairs. */
export function setUp(t: TestContext) {
  const directory = mkdtempSync(join(tmpdir(), "weft-age-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const write = (name: string, content: string | Buffer) => {
    writeFileSync(join(directory, name), content);
    return join(directory, name);
  };
  const keyPair = (name: string) => {
    const identity = write(name, execFileSync("age-keygen", { stdio: "pipe" }));
    return { identity, recipient: String(execFileSync("age-keygen", ["-y", identity])).trim() };
  };
  return { directory, write, file: join(directory, "backup"), alice: keyPair("alice"), bob: keyPair("bob") };
}

/** Asserts that `cluster restore` sends the daemon only the decrypted {@link data}. */
export async function assertRestores(...args: string[]) {
  const { stderr, calls } = await weft(["cluster", "restore", ...args], { service });
  assert.equal(stderr, "");
  assert.deepEqual(calls[0], ["restoreCluster", { Backup: data.toString("base64") }]);
}

/** Asserts that a command fails without calling the daemon or printing a private key. */
export async function assertRejected(args: readonly string[], message: RegExp) {
  const { status, stderr, calls } = await weft(args, { service });
  assert.match(stderr, message);
  assert.doesNotMatch(stderr, /AGE-SECRET-KEY/i);
  assert.notEqual(status, 0);
  assert.deepEqual(calls, []);
}
