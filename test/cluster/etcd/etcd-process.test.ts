import assert from "node:assert/strict";
import { test } from "node:test";
import { explainEtcdError } from "../../../src/cluster/etcd/etcd-process.ts";

test("suggests demoting and promoting a manager whose etcd data was rolled back to a snapshot", () => {
  assert.match(
    explainEtcdError("tocommit(124) is out of range [lastIndex(115)]."),
    /weft node demote .* weft node promote for this node$/,
  );
  assert.equal(explainEtcdError("no space left on device"), "no space left on device");
});
