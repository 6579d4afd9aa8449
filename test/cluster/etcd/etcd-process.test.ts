import assert from "node:assert/strict";
import { test } from "node:test";
import { withAdvice } from "../../../src/cluster/etcd/etcd-process.ts";

test("a member that has returned to a snapshot is told how to get the records again", () => {
  assert.match(
    withAdvice("tocommit(124) is out of range [lastIndex(115)]."),
    /weft node demote .* weft node promote$/,
  );
  assert.equal(withAdvice("no space left on device"), "no space left on device");
});
