import assert from "node:assert/strict";
import { test } from "node:test";
import { parseTarget } from "../../src/cli/commands/trace.ts";

test("parses a trace target as a name or address with optional port and protocol", () => {
  for (const [text, To, Port, Protocol] of [
    ["db", "db", undefined, "tcp"],
    ["db.app:5432", "db.app", 5432, "tcp"],
    ["10.0.0.5:53/UDP", "10.0.0.5", 53, "udp"],
    ["fd00::5", "fd00::5", undefined, "tcp"],
    ["fd00::5:80", "fd00::5:80", undefined, "tcp"],
    ["[fd00::5]:65535/udp", "fd00::5", 65_535, "udp"],
  ] as const)
    assert.deepEqual(parseTarget(text), { To, ...(Port && { Port }), Protocol }, text);
  for (const text of [
    "",
    "db:",
    "db:0",
    "db:65536",
    "db:http",
    "db/udp",
    "db:53/sctp",
    "[web]:80",
    "http://db",
    "a b",
  ])
    assert.throws(() => parseTarget(text), /invalid target/, text);
});
