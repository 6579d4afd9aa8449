import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempDisposableSync, symlinkSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { suite, test } from "node:test";
import {
  findUser,
  type ResolvedUser,
  readUserFiles,
} from "../../../src/containers/runtime/container-user.ts";

const files = {
  passwd: `# people
root:x:0:0:root:/root:/bin/sh
ann:x:1001:1002:Ann:/home/ann:/bin/sh

bob:x:1003:1003::
1001:x:2000:2000:a number as a name:/home/number:/bin/sh
lost
huge:x:4294967296:1::/:`,
  group: `root:x:0:
ann:x:1002:
wheel:x:10:bob,ann
staff:x:50:ann
other:x:51:bob,anna
huge:x:4294967296:`,
};

const root: ResolvedUser = { uid: 0, gid: 0, groups: [0], home: "/root" };
const ann: ResolvedUser = { uid: 1001, gid: 1002, groups: [1002, 10, 50], home: "/home/ann" };
const nobody: ResolvedUser = { uid: 4000, gid: 0, groups: [0], home: "/" };

const found: Readonly<Record<string, ResolvedUser>> = {
  "": root,
  "0": root,
  root,
  ann,
  "1001": ann, // always parsed as a UID
  bob: { uid: 1003, gid: 1003, groups: [1003, 10, 51], home: "/" },
  "4000": nobody,
  "ann:": ann,
  "ann:staff": { ...ann, gid: 50, groups: [50] },
  "ann:50": { ...ann, gid: 50, groups: [50] },
  "ann:7777": { ...ann, gid: 7777, groups: [7777] },
  "4000:4001": { ...nobody, gid: 4001, groups: [4001] },
  "4000:wheel": { ...nobody, gid: 10, groups: [10] },
  ":staff": { ...root, gid: 50, groups: [50] },
  "2147483647:2147483647": { ...nobody, uid: 2147483647, gid: 2147483647, groups: [2147483647] },
};

const rejected: Readonly<Record<string, string>> = {
  nemo: "unable to find user nemo: no matching entries in passwd file",
  "-1": "unable to find user -1: no matching entries in passwd file",
  Ann: "unable to find user Ann: no matching entries in passwd file",
  "ann:nemo": "unable to find group nemo: no matching entries in group file",
  "2147483648": "uids and gids must be in range 0-2147483647, got 2147483648",
  "0:2147483648": "uids and gids must be in range 0-2147483647, got 2147483648",
  huge: "uids and gids must be in range 0-2147483647, got 4294967296",
  "ann:huge": "uids and gids must be in range 0-2147483647, got 4294967296",
};

suite("container user lookup", () => {
  test("resolves users and groups by name or numeric ID", () => {
    for (const [text, user] of Object.entries(found)) assert.deepEqual(findUser(text, files), user, text);
  });

  test("when the passwd and group files are missing, accepts numeric IDs and defaults to root", () => {
    const none = { passwd: "", group: "" };
    assert.deepEqual(findUser("", none), { ...root, home: "/" });
    assert.deepEqual(findUser("1:2", { ...none, group: "mail:x:8:" }, ["mail", "44"]).groups, [2, 8, 44]);
    assert.throws(() => findUser("", none, ["mail"]), /unable to find group mail/);
    assert.deepEqual(findUser("4000:4001", none), { ...nobody, gid: 4001, groups: [4001] });
  });

  test("rejects unknown user or group names and out-of-range IDs", () => {
    for (const [text, message] of Object.entries(rejected))
      assert.throws(() => findUser(text, files), { code: "INVALID_COMMAND", message }, text);
  });
});

const maxBytes = 1024 * 1024;
const passwdOf = (dir: string) => join(dir, "root", "etc", "passwd");

/** Each case creates /etc/passwd and gives the expected content (undefined if the read must fail). */
const hostile: Readonly<Record<string, readonly [(dir: string) => void, string | undefined]>> = {
  "a regular file": [(dir) => writeFileSync(passwdOf(dir), "own"), "own"],
  "a missing file": [() => {}, ""],
  "a symlink out of the rootfs": [(dir) => symlinkSync("../../secret", passwdOf(dir)), ""],
  "an absolute symlink out of the rootfs": [(dir) => symlinkSync(join(dir, "secret"), passwdOf(dir)), ""],
  "an absolute symlink within the rootfs": [(dir) => symlinkSync("/inner", passwdOf(dir)), "inner"],
  "a symlink loop": [(dir) => symlinkSync("passwd", passwdOf(dir)), undefined],
  "a FIFO": [(dir) => execFileSync("mkfifo", [passwdOf(dir)]), undefined],
  "a directory": [(dir) => mkdirSync(passwdOf(dir)), undefined],
  "a device": [(dir) => execFileSync("mknod", [passwdOf(dir), "c", "1", "5"]), undefined],
  "a file at the size limit": [
    (dir) => writeFileSync(passwdOf(dir), "x".repeat(maxBytes)),
    "x".repeat(maxBytes),
  ],
  "an oversized file": [
    (dir) => {
      writeFileSync(passwdOf(dir), "");
      truncateSync(passwdOf(dir), maxBytes + 1);
    },
    undefined,
  ],
};

suite("reading /etc/passwd from a malicious container", () => {
  for (const [what, [setup, text]] of Object.entries(hostile)) {
    test(`${what} is ${text === undefined ? "rejected" : "read safely"}`, () => {
      using dir = mkdtempDisposableSync(join(tmpdir(), "weft-users-"));
      mkdirSync(join(dir.path, "root", "etc"), { recursive: true });
      writeFileSync(join(dir.path, "secret"), "secret");
      writeFileSync(join(dir.path, "root", "inner"), "inner");
      setup(dir.path);
      const read = () => readUserFiles(join(dir.path, "root"));
      if (text !== undefined) assert.deepEqual(read(), { passwd: text, group: "" });
      else
        assert.throws(read, {
          code: "INVALID_COMMAND",
          message:
            "cannot look up users: /etc/passwd in the container must be a regular file no larger than 1 MiB",
        });
    });
  }
});
