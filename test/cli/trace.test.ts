import assert from "node:assert/strict";
import { test } from "node:test";
import { parseTarget, parseUrl } from "../../src/cli/commands/trace.ts";
import { weft } from "./cli-fixture.ts";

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

test("parses a URL, and never repeats its credentials in an error", () => {
  for (const [text, To, Port, Path, TLS] of [
    ["http://api", "api", 80, "/", false],
    ["https://shop_api/a b?c=d#e", "shop_api", 443, "/a%20b?c=d", true],
    ["http://[fd00::5]:8080/health", "fd00::5", 8080, "/health", false],
  ] as const)
    assert.deepEqual(parseUrl(text, false), {
      To,
      Port,
      Protocol: "tcp",
      Http: { Path, TLS, Insecure: false },
    });
  assert.deepEqual(parseUrl("postgres://me:hunter2@db/shop", false), {
    To: "db",
    Port: 5432,
    Protocol: "tcp",
  });
  assert.deepEqual(parseUrl("nats://bus:4222", false), { To: "bus", Port: 4222, Protocol: "tcp" });
  for (const text of ["nats://me:hunter2@bus", "http://", "http://me:hunter2@api"])
    assert.throws(() => parseUrl(text, false), /invalid URL(?!.*hunter2)/, text);
});

test("leaves the source of a lone URL to the daemon", async () => {
  const { calls } = await weft(["trace", "https://shop.example.org/cart"]);
  assert.partialDeepStrictEqual(calls.at(-1)?.[1], {
    From: "",
    To: "shop.example.org",
    Port: 443,
    Http: { Path: "/cart" },
  });
});

test("traces an outside client, given a port, an address or a URL", async () => {
  const usual = { Protocol: "tcp", WaitSeconds: 60, Verbose: false };
  for (const [args, request] of [
    ["outside 8080", { Port: 8080 }],
    ["outside :53/udp --wait 2m", { Port: 53, Protocol: "udp", WaitSeconds: 120 }],
    ["203.0.113.7 east:80", { Client: "203.0.113.7", To: "east", Port: 80 }],
    [
      "2001:db8::7 https://example.com/a",
      {
        Client: "2001:db8::7",
        To: "example.com",
        Port: 443,
        Http: { Path: "/a", TLS: true, Insecure: false },
      },
    ],
  ] as const) {
    const { status, stdout, stderr, calls } = await weft(["trace", ...args.split(" ")]);
    assert.deepEqual(calls.at(-1)?.slice(0, 2), ["traceInbound", { ...usual, ...request }]);
    assert.match(stderr, /^Watching port \S+ on east, west for \d+s\. Connect from \S+ now\.\n$/);
    assert.match(stdout, /node2 does not accept/);
    assert.equal(status, 1);
  }
  assert.match((await weft(["trace", "outside", "east"])).stderr, /specify the port/);
  assert.match((await weft(["trace", "outside", "8080:80"])).stderr, /only the published port, such as 8080/);
  assert.match((await weft(["trace", "outside", "80", "--wait", "11m"])).stderr, /between 1s and 10m/);
});
