import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { WeftError } from "../../../src/core/index.ts";
import { LmdbStore } from "../../../src/core/store/index.ts";
import { hostSchema } from "../../../src/migrations/index.ts";
import { weft } from "../cli-fixture.ts";
import { assertRejected, assertRestores, data, service, setUp } from "./backup-fixture.ts";

for (const kind of ["store", "cluster"]) {
  test(`each recipient can decrypt a ${kind} backup with the age CLI`, async (t) => {
    const { file, alice, bob } = setUp(t);
    await weft([kind, "backup", "-r", alice.recipient, "-r", bob.recipient, file], { service });
    for (const { identity } of [alice, bob])
      assert.deepEqual(execFileSync("age", ["-d", "-i", identity, file]), data);
  });

  test(`${kind} backup requires a valid key or --plaintext`, async (t) => {
    const { file, write, alice } = setUp(t);
    write("backup", "previous");
    const privateKey = /AGE-SECRET.*/.exec(readFileSync(alice.identity, "utf8"))?.[0] ?? assert.fail();
    for (const [args, message] of [
      [[], /--recipient or --passphrase-file, or pass --plaintext/],
      [["-r", ""], /invalid --recipient/],
      [["-r", privateKey], /invalid --recipient/],
      [["-r", alice.recipient, "--plaintext"], /cannot be used with/],
      [["-r", alice.recipient, "--passphrase-file", file], /cannot be used with/],
      [["--passphrase-file", write("empty", "\n")], /non-empty line/],
      [["--passphrase-file", alice.identity], /single/],
    ] as const)
      await assertRejected([kind, "backup", ...args, file], message);
    assert.equal(readFileSync(file, "utf8"), "previous");
    await weft([kind, "backup", "--plaintext", file], { service });
    await assertRestores(file);
  });
}

test("an interrupted backup keeps the previous file", async (t) => {
  const { directory, write, alice } = setUp(t);
  const file = write("backup", "previous");
  async function* backup() {
    yield data;
    throw new WeftError("STORE", "disk failure");
  }
  assert.equal(
    (await weft(["store", "backup", "-r", alice.recipient, file], { service: { backup } })).status,
    1,
  );
  assert.equal(readFileSync(file, "utf8"), "previous");
  assert.deepEqual(readdirSync(directory), ["alice", "backup", "bob"]);
});

test("cluster restore decrypts a backup only if the file is intact and the key matches", async (t) => {
  const { write, alice, bob } = setUp(t);
  const encrypted = execFileSync("age", ["-r", alice.recipient], { input: data });
  const file = write("backup", encrypted);
  const mistyped = write("mistyped", `${readFileSync(alice.identity, "utf8").trim()}Q`);
  for (const [args, message] of [
    [[file], /with --identity/],
    [["-i", bob.identity, file], /cannot decrypt/],
    [["-i", mistyped, file], /not an age identity file/],
    [["-i", alice.identity, write("plain", data)], /not a binary age file/],
  ] as const)
    await assertRejected(["cluster", "restore", ...args], message);
  const lastChunk = 100 + 16;
  for (const end of [40, -1, -lastChunk])
    await assertRejected(
      ["cluster", "restore", "-i", alice.identity, write("cut", encrypted.subarray(0, end))],
      /cannot decrypt/,
    );
  await assertRestores("-i", alice.identity, file);
});

test("store restore never leaves a decrypted copy of the backup on disk", async (t) => {
  const { directory, file, write, alice, bob } = setUp(t);
  const store = await LmdbStore.open({ path: join(directory, "source"), schema: hostSchema });
  await store.backup(file);
  await store.close();
  const encrypted = write("encrypted", execFileSync("age", ["-r", alice.recipient, file]));
  const truncated = write("truncated", readFileSync(encrypted).subarray(0, -1));
  const restore = ["store", "restore", "--root", join(directory, "root"), "--run", join(directory, "run")];
  const before = readdirSync(directory);
  await assertRejected([...restore, "-i", bob.identity, encrypted], /cannot decrypt/);
  await assertRejected([...restore, "-i", alice.identity, truncated], /cannot decrypt/);
  assert.deepEqual(readdirSync(directory), before);
  assert.equal((await weft([...restore, "-i", alice.identity, encrypted])).stderr, "");
  assert.deepEqual(readFileSync(join(directory, "root/store/data.mdb")), readFileSync(file));
  assert.deepEqual(readdirSync(join(directory, "run")), []);
});
