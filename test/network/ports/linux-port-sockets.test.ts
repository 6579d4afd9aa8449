import assert from "node:assert/strict";
import { once } from "node:events";
import { readlinkSync } from "node:fs";
import { test } from "node:test";
import { isIpv6, parseAddress } from "../../../src/core/index.ts";
import { isKernelError } from "../../../src/linux/kernel/index.ts";
import * as sys from "../../../src/linux/kernel/syscalls.ts";
import {
  formatHostPort,
  HostPorts,
  LinuxPortSockets,
  type PortBinding,
} from "../../../src/network/ports/index.ts";
import { until } from "../../e2e/until.ts";
import { type TestNetns, withNetns } from "../../support/netns-fixture.ts";
import { bindIn, closed, connectTcp, serveTcp } from "./netns-sockets.ts";
import { checkPortSockets } from "./port-sockets-compliance.ts";
import { addresses, hostPortOf, specOf } from "./samples.ts";

const settings = () => ({ range: { first: 40_000, last: 40_999 }, reserved: [] });

/** Runs `work` with a HostPorts for a namespace that has the addresses 192.0.2.1 and 2001:db8::1. */
async function withHost(work: (ports: HostPorts, host: TestNetns) => void | Promise<void>): Promise<void> {
  await withNetns(1, async ([host]) => {
    host.exec("ip", "link", "set", "lo", "up");
    host.exec("ip", "address", "add", "192.0.2.1/32", "dev", "lo");
    host.exec("ip", "address", "add", "2001:db8::1/128", "dev", "lo", "nodad");
    const ports = new HostPorts({ sockets: new LinuxPortSockets(host.path), settings });
    try {
      await work(ports, host);
    } finally {
      ports.close();
    }
  });
}

/** Whether another process could bind the port, using SO_REUSEADDR for TCP. */
function canBind(host: TestNetns, text: string): boolean {
  const { protocol, hostAddress, hostPort } = hostPortOf(text);
  try {
    sys.close(bindIn(host, hostAddress, hostPort, protocol === "tcp" ? sys.SOCK_STREAM : sys.SOCK_DGRAM));
    return true;
  } catch (error) {
    if (isKernelError(error, "EADDRINUSE")) return false;
    throw error;
  }
}

for (const v6only of ["0", "1"])
  test(`other processes cannot bind a reserved port, bindv6only=${v6only}`, () =>
    withHost((ports, host) => {
      host.exec("sysctl", "-qw", `net.ipv6.bindv6only=${v6only}`);
      const cases: readonly (readonly [string, Readonly<Record<string, boolean>>])[] = [
        ["0.0.0.0 ::", { "0.0.0.0": false, "127.0.0.1": false, "[::]": false, "[::1]": false }],
        [
          "0.0.0.0",
          { "0.0.0.0": false, "127.0.0.1": false, "192.0.2.1": false, "[::]": true, "[::1]": true },
        ],
        ["127.0.0.1", { "0.0.0.0": false, "127.0.0.1": false, "192.0.2.1": true, "[::]": true }],
        ["::", { "[::]": false, "[::1]": false, "[2001:db8::1]": false, "0.0.0.0": true, "127.0.0.1": true }],
        ["2001:db8::1", { "[::]": false, "[2001:db8::1]": false, "[::1]": true, "0.0.0.0": true }],
      ];
      for (const protocol of ["tcp", "udp"]) {
        for (const [hostAddress, others] of cases) {
          const spec = specOf(`80:80/${protocol}`);
          const bindings = ports.allocate("owner", [
            { spec, hostAddresses: addresses(...hostAddress.split(" ")) },
          ]);
          for (const [other, expected] of Object.entries(others)) {
            const text = `${other}:80/${protocol}`;
            assert.equal(canBind(host, text), expected, `${text} beside ${hostAddress}`);
          }
          ports.release("owner", bindings);
          for (const other of Object.keys(others))
            assert.equal(canBind(host, `${other}:80/${protocol}`), true);
        }
      }
    }));

test("real Linux sockets pass the shared port-binding contract tests", async () => {
  await withHost((_ports, host) => checkPortSockets(new LinuxPortSockets(host.path)));
});

test("skips or rejects ports that another process has bound", async () => {
  await withHost((ports, host) => {
    const theirs = [sys.SOCK_STREAM, sys.SOCK_DGRAM].map((type) => bindIn(host, "::1", 40_000, type));
    sys.listen(theirs[0] ?? -1, 1);
    const both = addresses("0.0.0.0", "::");
    for (const protocol of ["tcp", "udp"]) {
      const take = (text: string) =>
        ports.allocate("owner", [{ spec: specOf(text), hostAddresses: both }])[0]?.hostPort;
      assert.equal(take(`80/${protocol}`), 40_001);
      assert.throws(() => take(`40000:80/${protocol}`), {
        code: "PORT_IN_USE",
        message: `failed to bind host port [::]:40000/${protocol}: address already in use`,
      });
      assert.equal(canBind(host, `0.0.0.0:40000/${protocol}`), true, "the IPv4 port was released");
    }
    for (const fd of theirs) sys.close(fd);
  });
});

test("rejects an address that is not assigned to the host", async () => {
  await withHost((ports) => {
    for (const address of ["192.0.2.77", "2001:db8::77"])
      for (const protocol of ["tcp", "udp"])
        assert.throws(
          () =>
            ports.allocate("owner", [{ spec: specOf(`80/${protocol}`), hostAddresses: addresses(address) }]),
          { code: "HOST_ADDRESS_MISSING" },
        );
  });
});

test("binds a tentative IPv6 address during duplicate address detection", async () => {
  await withHost((ports, host) => {
    host.exec("ip", "link", "add", "d0", "up", "type", "bridge"); // no carrier, so DAD never completes
    host.exec("ip", "address", "add", "2001:db8:1::1/64", "dev", "d0");
    assert.match(host.exec("ip", "address", "show", "dev", "d0"), /2001:db8:1::1.* tentative/);
    const request = { spec: specOf("80:80"), hostAddresses: addresses("2001:db8:1::1") };
    assert.equal(ports.allocate("owner", [request]).length, 1);
  });
});

test("rejects an IPv6 address that failed duplicate address detection", async () => {
  await withNetns(["host", "other"], async ({ host, other }) => {
    host.exec("ip", "link", "add", "eth0", "up", "type", "veth", "peer", "name", "eth0", "netns", other.path);
    other.exec("ip", "address", "add", "2001:db8:1::1/64", "dev", "eth0", "nodad");
    other.exec("ip", "link", "set", "eth0", "up");
    await until("the peer's link is up", () => other.exec("ip", "link", "show", "eth0").includes("state UP"));
    host.exec("ip", "address", "add", "2001:db8:1::1/64", "dev", "eth0");
    await until("the host detects the duplicate address", () =>
      host.exec("ip", "address", "show", "dev", "eth0").includes("dadfailed"),
    );
    const ports = new HostPorts({ sockets: new LinuxPortSockets(host.path), settings });
    const request = { spec: specOf("80:80"), hostAddresses: addresses("2001:db8:1::1") };
    assert.throws(() => ports.allocate("owner", [request]), /2001:db8:1::1 is not assigned to this host/);
  });
});

test("can bind a port on an IP address that is added to the host later", async () => {
  await withHost(async (ports, host) => {
    for (const address of ["192.0.2.77", "2001:db8::77"]) {
      const text = isIpv6(parseAddress(address)) ? `[${address}]` : address;
      const bindings = ["tcp", "udp"].map((protocol) => ({
        ...hostPortOf(`${text}:80/${protocol}`),
        port: 80,
      }));
      assert.deepEqual(ports.reserve("owner", bindings), []);
      host.exec("ip", "address", "add", address, "dev", "lo");
      const client = connectTcp(host, address, 80);
      client.destroy();
      await once(client, "close");
    }
  });
});

test("reserves a port that still has connections in TIME_WAIT", async () => {
  await withHost(async (ports, host) => {
    const server = await serveTcp(host, ["127.0.0.1", 80], (socket) => socket.end());
    const client = connectTcp(host, "127.0.0.1", 80);
    client.resume();
    await once(client, "end"); // the server closes first, so it enters TIME_WAIT
    client.end();
    await once(client, "close");
    await closed(server);
    assert.match(host.exec("ss", "-Htan", "state", "time-wait"), /127\.0\.0\.1:80/);
    const bindings = ports.allocate("owner", [
      { spec: specOf("80:80"), hostAddresses: addresses("0.0.0.0") },
    ]);
    assert.equal(bindings.length, 1);
  });
});

test("a reserved TCP port queues connections before its proxy starts", async () => {
  await withHost(async (ports, host) => {
    const bindings = ports.allocate("owner", [
      { spec: specOf("80:80"), hostAddresses: addresses("0.0.0.0", "::") },
    ]);
    for (const [i, address] of ["127.0.0.1", "::1"].entries()) {
      const client = connectTcp(host, address, 80);
      const binding = bindings[i];
      assert.ok(binding !== undefined);
      const accepted = sys.acceptNow(ports.socketOf("owner", binding).fd ?? -1);
      assert.ok(accepted !== undefined);
      sys.close(accepted);
      client.destroy();
      await once(client, "close");
    }
  });
});

test("reserves SCTP ports whether or not the kernel supports SCTP", async () => {
  await withHost((ports) => {
    const request = { spec: specOf("80:80/sctp"), hostAddresses: addresses("0.0.0.0", "::1") };
    const bindings = ports.allocate("owner", [request]);
    assert.equal(bindings.length, 2);
    for (const binding of bindings) {
      const fd = ports.socketOf("owner", binding).fd;
      if (fd !== undefined) assert.equal(sys.getsockname(fd).readUInt16BE(2), 80);
    }
    assert.throws(() => ports.allocate("owner", [request]), { code: "PORT_IN_USE" });
  });
});

test("reserve() reports ports that another process took during a restart", async () => {
  await withHost(async (ports, host) => {
    const requests = ["80:80", "81:81", "82:82/udp"].map((text) => ({
      spec: specOf(text),
      hostAddresses: addresses("0.0.0.0", "::"),
    }));
    const before: readonly PortBinding[] = ports.allocate("owner", requests);
    ports.close();
    const server = await serveTcp(host, ["192.0.2.1", 81], (socket) => socket.destroy());
    const taken = ports.reserve("owner", before);
    assert.deepEqual(
      taken.map(({ binding, reason }) => [formatHostPort(binding), reason.code]),
      [["0.0.0.0:81/tcp", "PORT_IN_USE"]],
    );
    assert.equal(ports.bindings.length, 5);
    await closed(server);
    assert.deepEqual(ports.reserve("owner", before), []);
  });
});

test("reserves and releases 1,000 port bindings", async () => {
  await withHost((ports, host) => {
    const requests = Array.from({ length: 500 }, () => ({
      spec: specOf("80"),
      hostAddresses: addresses("0.0.0.0", "::"),
    }));
    const bindings = ports.allocate("owner", requests);
    assert.equal(new Set(bindings.map(({ hostPort }) => hostPort)).size, 500);
    const listening = host.exec("ss", "-Htln").trim().split("\n");
    assert.equal(listening.length, 500);
    assert.ok(listening.every((line) => line.includes(" *:"))); // listens on both families
    ports.close();
    assert.equal(host.exec("ss", "-Htln"), "");
  });
});

test("throws if the network namespace does not exist", async () => {
  const ports = new HostPorts({ sockets: new LinuxPortSockets("/proc/self/ns/none"), settings });
  assert.throws(
    () => ports.allocate("owner", [{ spec: specOf("80"), hostAddresses: addresses("0.0.0.0") }]),
    (error) => isKernelError(error, "ENOENT"),
  );
});

test("enters the host network namespace once to bind a batch of ports", () =>
  withHost((ports, host) => {
    const own = readlinkSync("/proc/thread-self/ns/net");
    const binding = (hostPort: number): PortBinding => ({
      ...hostPortOf(`0.0.0.0:${hostPort}/tcp`),
      port: 80,
    });
    const there = ports.batch(2, () => {
      ports.reserve("one", [binding(8080)]);
      const between = readlinkSync("/proc/thread-self/ns/net");
      ports.reserve("two", [binding(8081)]);
      return between;
    });
    assert.equal(
      there,
      host.run(() => readlinkSync("/proc/thread-self/ns/net")),
    );
    assert.equal(readlinkSync("/proc/thread-self/ns/net"), own);
    assert.deepEqual([canBind(host, "0.0.0.0:8080/tcp"), canBind(host, "0.0.0.0:8081/tcp")], [false, false]);
    assert.throws(() => ports.batch(1, () => assert.fail("it fails")), /it fails/);
    assert.equal(readlinkSync("/proc/thread-self/ns/net"), own);
    assert.deepEqual(ports.reserve("two", [binding(8082)]), [], "reserve still works outside a batch");
    assert.equal(canBind(host, "0.0.0.0:8082/tcp"), false);
  }));
