import assert from "node:assert/strict";
import { test } from "node:test";
import { quorumFinding } from "../../../src/diagnostics/doctor/quorum-finding.ts";

test("suggests a restore only on managers, since a worker may just be partitioned", () => {
  const lost = { voters: 3, needed: 2, silent: ["node2", "node3"], joining: [] };
  assert.match(quorumFinding({ ...lost, leadership: "no quorum" }).Advice, /weft cluster restore/);
  assert.match(
    quorumFinding({ ...lost, leadership: undefined }).Advice,
    /^run weft doctor on a manager\. .* node2, node3 on the manager port[^:]*$/,
  );
});
