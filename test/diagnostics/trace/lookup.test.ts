import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { decode } from "dns-packet";
import { systemRandom } from "../../../src/core/index.ts";
import { lookUp } from "../../../src/diagnostics/trace/node/lookup.ts";
import type { TraceDeps } from "../../../src/diagnostics/trace/node/trace-deps.ts";
import type { Sandbox } from "../../../src/network/cnm/index.ts";
import { flag, rcode } from "../../../src/network/dns/protocol.ts";
import { RealServer } from "../../network/dns/forward/real-server.ts";
import { aRecords, type ResponseParts, responseTo } from "../../network/dns/forward/upstream-samples.ts";
import { type TestNetns, withNetns } from "../../support/netns-fixture.ts";

const ipv4 = (name: string, ...data: readonly string[]) => ({ answers: aRecords(name, 1, ...data) });
const ipv6 = (name: string): ResponseParts => ({ answers: [{ type: "AAAA", name, data: "fd00::1" }] });

/** DNS responses by query type and name. Other names get NXDOMAIN, except `mute`, which times out. */
const zone: Readonly<Record<string, ResponseParts>> = {
  "A db": ipv4("db", "10.0.0.1", "10.0.0.2"),
  "A db.shop": ipv4("db.shop", "10.0.0.3"),
  "A db.shop.shop": ipv4("db.shop.shop", "10.0.0.4"),
  "A both": ipv4("both", "10.0.0.5"),
  "AAAA both": ipv6("both"),
  "AAAA six": ipv6("six"),
  "A alias": { answers: [{ type: "CNAME", name: "alias", data: "db" }, ...aRecords("db", 1, "10.0.0.1")] },
  "A many": { ...ipv4("many", "10.0.0.6"), flags: flag.TC },
  "A cut": { flags: flag.TC },
  "A broken": { rcode: rcode.SERVFAIL },
};

function answer(query: Buffer): readonly Buffer[] {
  const { type, name } = decode(query).questions?.[0] ?? assert.fail();
  const response = responseTo(query, zone[`${type} ${name}`] ?? { rcode: rcode.NXDOMAIN });
  const stray = responseTo(query, ipv4(name, "10.6.6.6")).fill(~(query[0] ?? 0) & 0xff, 0, 1);
  return name === "mute" ? [] : [stray, response];
}

/** Runs a lookup and summarizes the result. The fake clock advances only while a query is waiting. */
async function lookUpIn(netns: TestNetns, dir: string, args: string): Promise<string> {
  let now = 0;
  const sleep = async (ms: number) => {
    await turn();
    now += ms;
  };
  const clock = { monotonic: () => now, sleep };
  const node = { records: { nodes: [{ hostname: "node1", address: "192.0.2.1" }] } };
  const deps: unknown = { node, clock, random: systemRandom };
  const sandbox: unknown = {
    key: netns.path,
    containerId: "web",
    info: () => ({ hostNetns: false, dns: [], hostResolvConf: "nameserver 192.0.2.53" }),
    files: ["hosts", "resolv.conf"].map((name) => ({ target: `/etc/${name}`, source: join(dir, name) })),
  };
  const [name = "", option] = args.split(" ");
  const found = await lookUp(deps as TraceDeps, sandbox as Sandbox, name, option === "-6"); // partial stubs
  return [
    found.result,
    ...found.addresses,
    found.alsoIpv6 && "and IPv6",
    found.upstream && `via ${found.upstream}`,
  ]
    .filter(Boolean)
    .join(" ");
}

const plain = "nameserver 127.0.0.53";
const hosts = "10.1.0.1 Listed # db\nfd01::1 listed\n10.1.0.2 old\nfe80::1%eth0 old\n";

test("resolves names the same way as a process in the container", () =>
  withNetns(1, async ([netns]) => {
    netns.exec("ip", "link", "set", "lo", "up");
    const servers = await Promise.all([
      RealServer.open(netns, "127.0.0.53", answer),
      RealServer.open(netns, "127.0.0.11", answer),
      RealServer.open(netns, "127.0.0.54", (query) => responseTo(query, { rcode: rcode.REFUSED })),
    ]);
    const dir = mkdtempSync(join(tmpdir(), "weft-lookup-"));
    writeFileSync(join(dir, "hosts"), hosts);
    try {
      for (const [args, expected, conf = plain] of [
        ["fd00::9", "address fd00::9"],
        ["LISTED", "found 10.1.0.1 and IPv6"],
        ["listed -6", "found fd01::1"],
        ["old -6", "other family"],
        ["DB", "found 10.0.0.1 10.0.0.2"],
        ["db -6", "other family"],
        ["both", "found 10.0.0.5 and IPv6"],
        ["both -6", "found fd00::1"],
        ["six", "found fd00::1"],
        ["alias", "found 10.0.0.1"],
        ["many", "found 10.0.0.6"],
        ["cut", "failed"],
        ["broken", "failed"],
        ["mute", "silent"],
        ["nobody", "none"],
        ["no..name", "none"],
        ["node1", "node 192.0.2.1"],
        ["node1 -6", "none"],
        ["db", "found 10.0.0.3", `${plain}\nsearch shop`],
        ["db.", "found 10.0.0.1 10.0.0.2", `${plain}\nsearch shop`],
        ["db", "found 10.0.0.1 10.0.0.2", `${plain}\nsearch shop\noptions ndots:0`],
        ["db.shop", "found 10.0.0.3", `${plain}\nsearch shop`],
        ["db.shop", "found 10.0.0.4", `${plain}\nsearch shop\noptions ndots:2`],
        ["alias", "found 10.0.0.1", `nameserver 127.0.0.54\nnameserver 192.0.2.9\n${plain}`],
        ["alias", "failed", `nameserver 127.0.0.54\nnameserver 192.0.2.9\nnameserver 127.0.0.9\n${plain}`],
        ["alias", "silent", ""],
        ["mute", "silent via 192.0.2.53", "nameserver 127.0.0.11"],
      ] as const) {
        writeFileSync(join(dir, "resolv.conf"), conf);
        assert.equal(await lookUpIn(netns, dir, args), expected, `${args} with ${conf}`);
      }
    } finally {
      rmSync(dir, { recursive: true });
      await Promise.all(servers.map((server) => server.close()));
    }
  }));
