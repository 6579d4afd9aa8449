import assert from "node:assert/strict";
import { test } from "node:test";
import { parseSelector, selectorsMayOverlap } from "../../src/core/index.ts";

test("parses a bind address given as an IP, a subnet or an interface name", () => {
  const texts = ["127.0.0.1", "FD00:0::1", "fd00:0::/64", "0.0.0.0/0", "eth0.7", "0.0.0.0", "0::"];
  assert.deepEqual(texts.map(parseSelector), [
    ...["127.0.0.1", "fd00::1", "fd00::/64", "0.0.0.0/0", "eth0.7"],
    ...[undefined, undefined],
  ]);
  const wrong = ["", "80", "127.0.0.256", "10.0.0.1/24", "localhost", "fe80::1", "::ffff:10.0.0.1", "a b"];
  for (const text of [...wrong, "a".repeat(16)])
    assert.throws(() => parseSelector(text), { code: "INVALID_PORT" }, text);
});

test("detects when two bind addresses (IP, subnet or interface) could refer to the same IP", () => {
  for (const [one, other, expected] of [
    [undefined, "127.0.0.1", true],
    ["eth0", "eth0", true],
    ["eth0", "eth1", false],
    ["10.0.0.1", "10.0.0.2", false],
    ["10.0.0.1", "10.0.0.0/24", true],
    ["0.0.0.0/0", "::/0", false],
    ["eth0", "10.0.0.0/24", true],
    ["eth0", "127.0.0.1", false],
    ["eth0", "::1", false],
    ["lo", "::1", true],
  ] as const)
    assert.deepEqual(
      [selectorsMayOverlap(one, other), selectorsMayOverlap(other, one)],
      [expected, expected],
      `${one} ${other}`,
    );
});
