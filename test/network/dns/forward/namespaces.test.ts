import assert from "node:assert/strict";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { parseAddress, parseIpv4 } from "../../../../src/core/index.ts";
import { closeFd, openUdpAndTcp } from "../../../../src/linux/kernel/index.ts";
import { openUdpTo, sendDatagram } from "../../../../src/linux/kernel/sockets.ts";
import type { Forwarding } from "../../../../src/network/dns/forward/upstream-server.ts";
import type { RestartingResolver, UpstreamServer } from "../../../../src/network/dns/index.ts";
import { until } from "../../../e2e/until.ts";
import { type TestNetns, withNetns } from "../../../support/netns-fixture.ts";
import { openFdCount, openSockets } from "../bound-sockets.ts";
import { dataOf, idOf, opt, queryFor } from "../samples.ts";
import { startResolver } from "../start-resolver.ts";
import { askInside, type QueryHandler, RealServer } from "./real-server.ts";
import { aRecords, responseTo } from "./upstream-samples.ts";

const sandboxId = idOf(101);
const port = 61_053;

/** Returns a handler that answers every query with `address`. */
const answerWith =
  (address: string): QueryHandler =>
  (query) =>
    responseTo(query, { answers: aRecords("www.example.org", 0, address) });

function server(address: string, netns: TestNetns, zone?: string): UpstreamServer {
  return { address: parseAddress(address), netns: netns.path, ...(zone === undefined ? {} : { zone }) };
}

/** Runs `use` with a host and a sandbox resolver, and checks for file descriptor leaks. */
async function withResolver(
  use: (parts: {
    readonly host: TestNetns;
    readonly sandbox: TestNetns;
    readonly service: RestartingResolver;
    readonly flushCache: () => Promise<void>;
    readonly forward: (forwarding: Forwarding) => Promise<void>;
    readonly open: (netns: TestNetns, address: string, handler: QueryHandler) => Promise<RealServer>;
  }) => Promise<void>,
): Promise<void> {
  await withNetns(["host", "sandbox"], async ({ host, sandbox }) => {
    for (const netns of [host, sandbox]) netns.exec("ip", "link", "set", "lo", "up");
    const before = openFdCount();
    const { service, flushCache } = startResolver();
    const servers: RealServer[] = [];
    try {
      await service.serve(sandboxId, () => openUdpAndTcp(sandbox.path, parseIpv4("127.0.0.11"), port));
      const forward = async (forwarding: Forwarding) => {
        service.forward(sandboxId, forwarding);
        await service.flush();
      };
      const open = async (netns: TestNetns, address: string, handler: QueryHandler) => {
        const opened = await RealServer.open(netns, address, handler);
        servers.push(opened);
        return opened;
      };
      await use({ host, sandbox, service, flushCache, forward, open });
    } finally {
      await service.close();
      await Promise.all(servers.map((one) => one.close()));
    }
    assert.equal(openFdCount(), before);
  });
}

const query = queryFor("www.example.org");

test("queries each upstream from its configured network namespace", async () => {
  await withResolver(async ({ host, sandbox, forward, open }) => {
    assert.equal((await askInside(sandbox, port, query)).rcode, "SERVFAIL", "no upstreams configured");
    await open(host, "127.0.0.53", answerWith("192.0.2.1"));
    await open(sandbox, "127.0.0.53", answerWith("192.0.2.2"));
    await open(sandbox, "::1", answerWith("192.0.2.3"));
    const table: readonly (readonly [from: UpstreamServer, address: string])[] = [
      [server("127.0.0.53", host), "192.0.2.1"],
      [server("127.0.0.53", sandbox), "192.0.2.2"],
      [server("::1", sandbox), "192.0.2.3"],
    ];
    for (const [from, address] of table) {
      await forward({ servers: [from] });
      assert.deepEqual(dataOf(await askInside(sandbox, port, query)), [address]);
    }
  });
});

test("fetches a large answer over TCP and caches it", async () => {
  await withResolver(async ({ host, sandbox, flushCache, forward, open }) => {
    const many = aRecords("www.example.org", 60, ...Array.from({ length: 70 }, (_, i) => `192.0.2.${i}`));
    const upstream = await open(host, "127.0.0.53", (asked, transport) =>
      responseTo(asked, transport === "udp" ? { flags: 0x0200 } : { answers: many }),
    );
    await forward({ servers: [server("127.0.0.53", host)] });
    const large = queryFor("www.example.org", "A", opt(4096));
    assert.equal((await askInside(sandbox, port, large)).answers?.length, 70);
    assert.equal((await askInside(sandbox, port, query)).flag_tc, true);
    assert.deepEqual(upstream.asked, ["udp", "tcp"]);
    await flushCache();
    assert.equal((await askInside(sandbox, port, large)).answers?.length, 70);
    assert.deepEqual(upstream.asked, ["udp", "tcp", "udp", "tcp"]);
  });
});

test("fails over when an upstream's port is closed or its network namespace is gone", async () => {
  await withResolver(async ({ host, sandbox, forward, open }) => {
    await open(host, "127.0.0.53", answerWith("192.0.2.1"));
    const gone: UpstreamServer = { address: parseAddress("127.0.0.53"), netns: `${host.path}-gone` };
    const closed = server("127.0.0.54", host);
    const noRoute = server("2001:db8::1", host);
    await forward({ servers: [gone, closed, noRoute, server("127.0.0.53", host)] });
    assert.deepEqual(dataOf(await askInside(sandbox, port, query)), ["192.0.2.1"]);
    await forward({ servers: [gone] });
    assert.equal((await askInside(sandbox, port, query)).rcode, "SERVFAIL");
  });
});

test("reaches a link-local upstream through its interface", async () => {
  await withResolver(async ({ host, sandbox, forward }) => {
    // Use an interface index that does not exist in the resolver thread's namespace. Node's built-in sockets
    // would drop these responses (see pollSocket).
    const peer = ["peer", "name", "up0", "netns", host.path];
    sandbox.exec("ip", "link", "add", "eth0", "index", "471147", "type", "veth", ...peer);
    for (const [netns, link, address] of [
      [host, "up0", "fe80::1/64"],
      [sandbox, "eth0", "fe80::2/64"],
    ] as const) {
      netns.exec("ip", "address", "add", address, "dev", link, "nodad");
      netns.exec("ip", "link", "set", link, "up");
    }
    const program = join(import.meta.dirname, "link-local-server.ts");
    const upstream = host.start(process.execPath, [program], { stdio: ["ignore", "pipe", "inherit"] });
    assert.ok(upstream.stdout);
    const lines = createInterface(upstream.stdout)[Symbol.asyncIterator]();
    const nextLine = async () => (await lines.next()).value;
    assert.equal(await nextLine(), "listening");
    // The kernel enables IPv6 on a link some time after it comes up, which can take seconds on a busy host.
    await until("IPv6 is enabled on both links", () =>
      [host, sandbox].every((netns) =>
        /ff00::\/8(?!.*linkdown)/.test(netns.exec("ip", "-6", "route", "show", "table", "local")),
      ),
    );
    // Resolve the neighbor first, so that a lost solicitation doesn't use up the query's timeout.
    sandbox.exec("busybox", "ping", "-c", "1", "-W", "30", "fe80::1%eth0");
    await forward({ servers: [server("fe80::1", sandbox, "eth0")] });
    assert.deepEqual(dataOf(await askInside(sandbox, port, query)), ["192.0.2.1"]);
    assert.deepEqual([await nextLine(), await nextLine()], ["udp", "tcp"]);
    await forward({ servers: [server("fe80::1", sandbox, "none0")] });
    assert.equal((await askInside(sandbox, port, query)).rcode, "SERVFAIL");
    const ended = once(upstream, "exit");
    upstream.kill();
    await ended;
  });
});

test("stopping a sandbox cancels its lookups and closes their sockets", async () => {
  await withResolver(async ({ host, sandbox, service, forward, open }) => {
    const { promise: asked, resolve: onQuery } = Promise.withResolvers<void>();
    await open(host, "127.0.0.53", () => void onQuery());
    await forward({ servers: [server("127.0.0.53", host)] });
    const before = openSockets().length;
    const client = openUdpTo(sandbox.path, { address: parseAddress("127.0.0.11"), port });
    sendDatagram(client, query);
    await asked;
    assert.equal(openSockets().length, before + 2, "the client socket and one upstream socket");
    await service.stop(sandboxId);
    closeFd(client);
    assert.equal(openSockets().length, before - 2, "the upstream socket and both listeners are closed");
  });
});

test("reports a lookup on the allowlist to the main thread before replying", async () => {
  await withResolver(async ({ host, sandbox, service, forward, open }) => {
    await open(host, "127.0.0.53", answerWith("192.0.2.1"));
    const reported: string[] = [];
    service.onLookup = async ({ name, addresses }) => void reported.push(`${name} ${addresses}`);
    service.restrict(sandboxId, { patterns: ["www.example.org"], others: "refuse" });
    await forward({ servers: [server("127.0.0.53", host)] });
    assert.equal((await askInside(sandbox, port, query)).rcode, "NOERROR");
    assert.deepEqual(reported, ["www.example.org 192.0.2.1"]);
    assert.equal((await askInside(sandbox, port, queryFor("other.example.org"))).rcode, "NXDOMAIN");
  });
});
