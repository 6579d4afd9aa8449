import assert from "node:assert/strict";
import { chmodSync, chownSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { howToGetAccess } from "../../src/core/index.ts";
import { withDir } from "../api/http-fixture.ts";

for (const [title, gid, mode, advice] of [
  [
    "names the socket's group",
    12,
    0o660,
    /join the ops group.*`sudo usermod -aG ops [^&]+` and log in again$/,
  ],
  [
    "creates the weft group instead of joining root's",
    0,
    0o660,
    /`sudo groupadd -fr weft && sudo chgrp weft \S+\/socket && sudo usermod -aG weft /,
  ],
  ["suggests no group that cannot connect", 12, 0o600, /^Run as root$/],
  ["suggests no group that has no name", 1, 0o660, /^Run as root$/],
] as const)
  test(`the advice for a denied connection ${title}`, () =>
    withDir(async (dir) => {
      const [socket, groups] = [`${dir}/socket`, `${dir}/group`];
      writeFileSync(groups, "root:x:0:\nother:x:123:\nops:x:12:pat\n");
      writeFileSync(socket, "");
      chownSync(socket, 0, gid);
      chmodSync(socket, mode);
      assert.match(howToGetAccess(socket, groups), advice);
    }));

test("the advice for a denied connection names the read-only group, once it exists", () =>
  withDir(async (dir) => {
    const [socket, readOnly, groups] = [`${dir}/weft.sock`, `${dir}/read.sock`, `${dir}/group`];
    writeFileSync(groups, "root:x:0:\nreaders:x:12:\n");
    for (const file of [socket, readOnly]) {
      writeFileSync(file, "");
      chmodSync(file, 0o660);
    }
    assert.match(howToGetAccess(socket, groups), /log in again$/);
    chownSync(readOnly, 0, 12);
    assert.match(howToGetAccess(socket, groups), /For read-only access, join readers instead$/);
  }));
