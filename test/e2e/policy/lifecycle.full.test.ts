// Tests policy enforcement on a real kernel while containers, policies and the daemon change.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { parseAddress } from "../../../src/core/index.ts";
import type { NewSandbox } from "../../../src/network/cnm/index.ts";
import type { Policy } from "../../../src/network/policy-rules/index.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { frame, packet, RawLink, udp } from "../../support/packets/index.ts";
import { linkOf } from "../../support/packets/raw-link.ts";
import { runProgram } from "../../support/peers/programs.ts";
import { families, labeled } from "../attack.ts";
import { withCapture } from "../capture.ts";
import { addressesOf, bridgeNameOf, gatewaysOf } from "../sandbox-addresses.ts";
import { setHostResolvConf, type TestHost, withHost } from "../test-host.ts";
import { until } from "../until.ts";
import { hostAddresses, joinToHost, outsideAddresses } from "../uplink.ts";

needsKernel("nftables bridge", "br_netfilter");

const db: Policy = {
  name: "db",
  network: "net",
  select: { container: "db" },
  ingress: [{ from: [{ labels: { role: "api" } }] }],
  egress: [],
};

async function setUp(host: TestHost, ipv6 = true) {
  await joinToHost(host);
  const network = await host.controller.createNetwork("bridge", "net", { ipv6 });
  const create = async (name: string, more: NewSandbox = {}) => {
    const sandbox = await host.controller.createSandbox(name, {
      endpoints: [{ network }],
      labels: { given: { role: name }, ofImage: {} },
      ...more,
    });
    return { sandbox, agent: await host.agent(sandbox), ...(await addressesOf(sandbox)) };
  };
  return {
    network,
    create,
    set: (...policies: Policy[]) => host.controller.policies.set({ scope: "local", policies }),
  };
}

test("blocks a container's traffic until its labels are available for policy matching", () =>
  withHost(async (host) => {
    const { create, set } = await setUp(host);
    await set(db);
    const [server, web, api] = [
      await create("db"),
      await create("web"),
      await create("api", { labels: "unknown" }),
    ];
    const outside = await host.agent(host.outside);
    const probes = [
      api.agent.unreached(server.ipv4),
      api.agent.unreached(outsideAddresses.ipv4),
      web.agent.unreached(api.ipv4),
    ];
    assert.deepEqual(
      [await Promise.all(probes), await outside.ask("heard", {})],
      [probes.map(() => "timeout"), []],
    );
    await api.sandbox.update({ labels: { given: { role: "api" }, ofImage: {} } });
    const assertEnforced = async () => {
      for (const family of families) await api.agent.reach(server[family]);
      assert.deepEqual(
        await Promise.all(families.map((family) => web.agent.unreached(server[family], "udp"))),
        ["timeout", "timeout"],
      );
    };
    await assertEnforced();
    await (await host.agent(host.netns)).reach(server.ipv4);
    assert.equal(await server.agent.unreached(gatewaysOf(host.controller.network("net")).ipv4), "timeout");
    await host.controller.close();
    await assertEnforced();
    await host.open();
    assert.deepEqual(await host.controller.drift(), []);
    host.netns.exec("nft", "flush", "ruleset");
    await host.controller.repair();
    await assertEnforced();
    await set();
    await web.agent.reach(server.ipv4);
    assert.doesNotMatch(host.netns.exec("nft", "list", "ruleset"), /weft-policy|policy\/judge/);
  }));

test("applies policy changes to an open connection without closing it", () =>
  withHost(async (host) => {
    const { create, set } = await setUp(host);
    host.netns.exec(
      "sysctl",
      "-qw",
      "net.bridge.bridge-nf-call-iptables=0",
      "net.bridge.bridge-nf-call-ip6tables=0",
    );
    const [server, api] = [await create("db"), await create("api")];
    const pipes = ["pipe", "pipe", "inherit"] as const;
    const { stdin: serverEnd } = host.run(server.sandbox, ["busybox", "nc", "-l", "-p", "5432"], [...pipes]);
    const { stdout: client, stdin: clientEnd } = host.run(
      api.sandbox,
      ["sh", "-c", `until busybox nc ${server.ipv4} 5432 2> /dev/null; do :; done`],
      [...pipes],
    );
    assert.ok(serverEnd !== null && client !== null && clientEnd !== null);
    const next = async () => String(await once(client, "data", { signal: AbortSignal.timeout(30_000) }));
    serverEnd.write("hello");
    await next();
    // The server sends first, even though its policy denies all egress.
    await set(db);
    serverEnd.write("one");
    assert.equal(await next(), "one");
    await until("the verdict cache is on", () =>
      host.netns.exec("nft", "list chain inet weft policy/cache-read").includes("mark"),
    );
    serverEnd.write("cached");
    assert.equal(await next(), "cached");
    assert.match(host.netns.exec("conntrack", "-L", "-p", "tcp", "--state", "ESTABLISHED"), /mark=[1-9]/);
    await set({ ...db, ingress: [] });
    serverEnd.write("two");
    const isDenied = () =>
      host.controller.policies
        .denials()
        .denied.some((one) => one.of === "connection" && one.client === api.ipv4 && one.port === 5432);
    await until("the kernel has dropped the packet", isDenied);
    // After a conntrack flush, the server's next packet must not be accepted as a new outbound connection.
    await set({ name: "db", network: "net", select: db.select, ingress: [] });
    const wire = RawLink.open(api.sandbox.key, "eth0");
    host.netns.exec("conntrack", "-F");
    const sent = async () =>
      Number(await runProgram(server.sandbox.key, "awk", ["/eth0/ { print $11 }", "/proc/net/dev"]));
    const before = await sent();
    await until("the server has retransmitted", async () => (await sent()) > before + 1);
    assert.ok(!wire.drain().some((one) => one.includes("two")));
    await wire.close();
    clientEnd.write("the client speaks");
    await set(db);
    assert.equal(await next(), "two");
    serverEnd.end();
  }));

test("keeps connections that open or half-close while the first policy is applied", () =>
  withHost(async (host) => {
    const { create, set } = await setUp(host);
    host.netns.exec("sysctl", "-qw", "net.bridge.bridge-nf-call-iptables=0");
    const start = async (name: string, ...args: string[]) => {
      const { sandbox, ipv4 } = await create(name);
      const script = fileURLToPath(new URL("./slow-requests-program.ts", import.meta.url));
      const child = host.run(sandbox, [process.execPath, script, ...args], ["pipe", "pipe", "inherit"]);
      await once(child.stdout ?? assert.fail(), "data");
      return { child, ipv4 };
    };
    const server = await start("db");
    const client = await start("api", server.ipv4);
    await set(db);
    for (const { child } of [client, server]) child.stdin?.end("finish\n");
    await until("the client has received every reply", () => client.child.exitCode !== null);
    assert.deepEqual([client.child.exitCode, host.controller.policies.denials().denied], [0, []]);
  }));

test("a published port accepts only allowed clients, even through the userland proxy", () =>
  withHost(async (host) => {
    const { create, set } = await setUp(host, false);
    const server = await create("db", { ports: ["8080:7777", "8080:7777/udp"] });
    const [web, outside] = [await create("web"), await host.agent(host.outside)];
    const targets = families.flatMap((family) =>
      (["tcp", "udp"] as const).map((protocol) => [hostAddresses[family], protocol, 8080] as const),
    );
    await set(db);
    // Conntrack marks a UDP datagram with trailing bytes as invalid, but a socket still accepts it.
    const wire = RawLink.open(host.outside.path, "wire0");
    for (const family of families) {
      const route = { source: outsideAddresses[family], target: hostAddresses[family] };
      const bytes = Buffer.concat([packet(route, udp(5353, 8080, "hi")).subarray(-10), Buffer.from("xx")]);
      wire.send(
        frame(
          { from: wire.mac, to: linkOf(host.netns.path, "up0").mac },
          packet(route, { kind: "other", protocol: 17, bytes }),
        ),
      );
    }
    await wire.close();
    const probes = [
      ...targets.map((target) => outside.unreached(...target)),
      web.agent.unreached(hostAddresses.ipv4, "tcp", 8080),
    ];
    assert.deepEqual(
      await Promise.all(probes),
      probes.map(() => "timeout"),
    );
    assert.deepEqual(await server.agent.ask("heard", {}), []);
    await set({
      ...db,
      ingress: [
        { from: Object.values(outsideAddresses).map((cidr) => ({ cidr })), ports: [7777, "7777/udp"] },
      ],
    });
    for (const target of targets) await outside.reach(...target);
  }));

test("an egress rule for a domain name applies only after the container itself has resolved that name", () =>
  withHost(
    async (host) => {
      const { create, set } = await setUp(host);
      const program = fileURLToPath(new URL("../name-server-program.ts", import.meta.url));
      const nameServer = host.outside.start(process.execPath, [program, outsideAddresses.ipv4], {
        stdio: ["ignore", "pipe", "inherit"],
      });
      await once(nameServer.stdout ?? assert.fail(), "data");
      await host.agent(host.outside);
      const named: Policy = {
        name: "out",
        network: "net",
        select: {},
        egress: [{ to: [{ dns: "*.example.org" }], ports: [7777] }],
      };
      await set(named);
      const [one, other] = [
        (await create("one")).agent,
        (await create("other", { dns: [outsideAddresses.ipv4] })).agent,
      ];
      const { ipv4 } = outsideAddresses;
      assert.deepEqual(
        [
          (await one.name("secret.evil.test")).rcode,
          (await one.name("other")).rcode,
          await one.unreached(ipv4),
        ],
        ["NXDOMAIN", "NOERROR", "timeout"],
      );
      assert.deepEqual((await one.name("www.example.org")).data, [ipv4]);
      await one.reach(ipv4);
      assert.deepEqual(await Promise.all([one.unreached(ipv4, "udp"), other.unreached(ipv4)]), [
        "timeout",
        "timeout",
      ]);
      assert.deepEqual(await host.controller.drift(), []);
      await set({
        ...named,
        egress: [{ to: [{ dns: "*.example.org" }, { cidr: "10.9.0.0/16" }], ports: [7777] }],
      });
      await one.reach(ipv4);
      assert.deepEqual((await other.name("own.example.org")).data, [ipv4]);
      await other.reach(ipv4);
      await set({ ...named, egress: [{ to: [{ dns: "*.example.com" }], ports: [7777] }] });
      assert.equal(await one.unreached(ipv4), "timeout");
      assert.ok(
        host.controller.policies
          .denials()
          .denied.some((denial) => denial.of === "name" && denial.name === "secret.evil.test"),
      );
      nameServer.kill();
      await once(nameServer, "close");
    },
    { prepare: async (host) => setHostResolvConf(host, `nameserver ${outsideAddresses.ipv4}\n`) },
  ));

test("one container's flood of denied packets does not hide other containers' denials from the log", () =>
  withHost(async (host) => {
    const { create, set } = await setUp(host);
    await set(db);
    const [server, flooder, quiet] = [await create("db"), await create("flooder"), await create("quiet")];
    for (const [from, count] of [
      [flooder, 30_000],
      [quiet, 10],
    ] as const) {
      const link = RawLink.open(from.sandbox.key, "eth0");
      const hop = { from: link.mac, to: linkOf(server.sandbox.key, "eth0").mac };
      for (let port = 1; port <= count; port++)
        link.send(frame(hop, packet({ source: from.ipv4, target: server.ipv4 }, udp(1, port, ""))));
      await link.close();
    }
    const { denied, lost } = host.controller.policies.denials();
    const of = ({ ipv4 }: typeof quiet) =>
      denied.filter((one) => one.of === "connection" && one.client === ipv4).length;
    assert.deepEqual(
      [of(quiet), of(flooder) + (lost.get(parseAddress(flooder.ipv4)) ?? 0), lost.size],
      [10, 30_000, 1],
    );
  }));

test("a VPN container can send from extra addresses only if its weft.allowed-addresses label lists them", () =>
  withHost(async (host) => {
    const { create, set } = await setUp(host);
    await set({ ...db, ingress: [{ from: [{ cidr: "192.168.7.0/24" }, { cidr: "192.168.8.0/24" }] }] });
    const server = await create("db");
    const gateway = await create("vpn", {
      labels: { given: { "weft.allowed-addresses": "192.168.7.0/24" }, ofImage: {} },
    });
    const ip = (of: typeof server, line: string) => runProgram(of.sandbox.key, "ip", line.split(" "));
    await ip(server, `route add 192.168.0.0/16 via ${gateway.ipv4}`);
    for (const [source, result] of [
      ["192.168.7.1", undefined],
      ["192.168.8.1", "timeout"],
    ] as const) {
      await ip(gateway, `address add ${source}/32 dev lo`);
      await ip(gateway, `route replace ${server.ipv4} dev eth0 src ${source}`);
      if (result === undefined) assert.equal(await gateway.agent.reach(server.ipv4), source);
      else assert.equal(await gateway.agent.unreached(server.ipv4), result);
    }
  }));

test("a container allowed to use any source address still cannot inject packets into another network's connections", () =>
  withHost(async (host) => {
    const { create, set, network } = await setUp(host);
    const other = await host.controller.createNetwork("bridge", "other");
    await set(db, { name: "other", network: "other", select: { container: "nobody" }, ingress: [] });
    const gateway = await create("vpn", {
      labels: { given: { "weft.allowed-addresses": "0.0.0.0/0" }, ofImage: {} },
    });
    const [client, server] = [
      await create("client", { endpoints: [{ network: other }] }),
      await create("server", { endpoints: [{ network: other }] }),
    ];
    const [spoofer, own] = [
      RawLink.open(gateway.sandbox.key, "eth0"),
      RawLink.open(client.sandbox.key, "eth0"),
    ];
    const datagram = (label: string) =>
      packet({ source: client.ipv4, target: server.ipv4 }, udp(5353, 7777, labeled(label)));
    const direct = { from: own.mac, to: linkOf(server.sandbox.key, "eth0").mac };
    await withCapture([server.sandbox.key], async (waitFor) => {
      own.send(frame(direct, datagram("first")));
      await until("the server has replied", () => own.drain().some((one) => one.includes(client.ipv4)));
      spoofer.send(
        frame(
          { from: spoofer.mac, to: linkOf(host.netns.path, bridgeNameOf(network)).mac },
          datagram("forged"),
        ),
      );
      own.send(frame(direct, datagram("last")));
      assert.deepEqual([...(await waitFor("last"))], ["first", "last"]);
    }).finally(() => Promise.all([spoofer.close(), own.close()]));
  }));
