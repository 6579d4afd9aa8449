import assert from "node:assert/strict";
import { test } from "node:test";
import { areBadVersions, areCompatible } from "../../../../src/cluster/gossip/membership/versions.ts";

test("two nodes are compatible if each speaks versions that the other understands", () => {
  for (const [a, b, expected] of [
    [[1, 5, 2, 0, 0, 0], [1, 3, 3, 0, 0, 0], true],
    [[1, 5, 2, 0, 0, 0], [], true],
    [[1, 5, 4, 0, 0, 0], [1, 3, 3, 0, 0, 0], false],
    [[1, 5, 2, 2, 5, 5], [1, 5, 2, 0, 0, 0], false],
  ] as const) {
    assert.equal(areCompatible(Uint8Array.from(a), Uint8Array.from(b)), expected, `${a} ${b}`);
    assert.equal(areCompatible(Uint8Array.from(b), Uint8Array.from(a)), expected, `${b} ${a}`);
  }
  assert.deepEqual(
    [[], [0, 5, 2], [1, 0, 2], [3, 2, 2], [1, 5, 2]].map((bytes) => areBadVersions(Uint8Array.from(bytes))),
    [false, true, true, true, false],
  );
});
