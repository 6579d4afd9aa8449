import assert from "node:assert/strict";
import { test } from "node:test";
import { LinuxFacts } from "../../../src/linux/facts/index.ts";
import { linkGroup } from "../../../src/linux/kernel/index.ts";
import * as sys from "../../../src/linux/kernel/syscalls.ts";
import { bindIn } from "../../network/ports/netns-sockets.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { type TestNetns, withNetns } from "../../support/netns-fixture.ts";

needsKernel("vxlan");

const port = 4789;

function usersIn({ path }: TestNetns, udpPort = port): readonly string[] {
  using facts = new LinuxFacts(path);
  return facts.udpPortUsers(udpPort);
}

function addTunnel(netns: TestNetns, name: string, vni: number, ...settings: readonly string[]): void {
  netns.exec("ip", "link", "add", name, ...settings, "type", "vxlan", "id", `${vni}`, "dstport", `${port}`);
}

test("reports a process bound to the UDP port on any IPv4 or IPv6 address", () =>
  withNetns(1, ([host]) => {
    host.exec("ip", "link", "set", "lo", "up");
    for (const address of ["0.0.0.0", "127.0.0.1", "::", "::1"]) {
      using _socket = sys.own(bindIn(host, address, port, sys.SOCK_DGRAM));
      assert.match(usersIn(host).join(), new RegExp(`^process \\S+ \\(pid ${process.pid}, uid 0\\)$`));
      assert.deepEqual(usersIn(host, port + 1), []);
    }
  }));

test("reports other programs' VXLAN interfaces that use a given UDP port", () =>
  withNetns(["host", "other", "third"], ({ host, other, third }) => {
    addTunnel(host, "ours", 1, "up", "group", `${linkGroup}`);
    addTunnel(other, "unrelated", 2, "up");
    host.exec("ip", "link", "add", "wire", "type", "veth", "peer", "name", "wire", "netns", other.path);
    assert.deepEqual(usersIn(host), []);
    addTunnel(host, "theirs", 3);
    assert.deepEqual(usersIn(host), ["VXLAN interface theirs"]);
    assert.deepEqual(usersIn(host, port + 1), []);
    host.exec("ip", "link", "set", "theirs", "netns", other.path, "up");
    addTunnel(host, "theirs", 4); // Swarm uses the same name in every network's namespace
    host.exec("ip", "link", "set", "theirs", "netns", third.path, "up");
    assert.deepEqual(usersIn(host), ["VXLAN interface theirs in another network namespace"]);
    assert.deepEqual(usersIn(other), ["VXLAN interface unrelated"]);
  }));
