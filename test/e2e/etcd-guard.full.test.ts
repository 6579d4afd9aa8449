import assert from "node:assert/strict";
import { test } from "node:test";
import { isIpv4, parseAddress } from "../../src/core/index.ts";
import { inNetnsAt, socketAddress, sys } from "../../src/linux/kernel/index.ts";
import { needsKernel } from "../support/needs-kernel.ts";
import type { TestNetns } from "../support/netns-fixture.ts";
import { families } from "./attack.ts";
import { underlayOf } from "./overlay-fixture.ts";
import { withTunnelFixture } from "./tunnel-fixture.ts";
import { until } from "./until.ts";

needsKernel("vxlan", "nftables bridge", "macvlan");

const [etcdPort, otherPort] = [2378, 2379];
const [root, nobody] = [0, 65_534];

/** Sends a TCP SYN from a socket owned by the given UID. */
function sendSyn(netns: string, user: number, target: string, port: number): void {
  const address = parseAddress(target);
  const fd = inNetnsAt(netns, () => {
    process.seteuid?.(user);
    try {
      return sys.socket(isIpv4(address) ? sys.AF_INET : sys.AF_INET6, sys.SOCK_STREAM | sys.SOCK_NONBLOCK, 0);
    } finally {
      process.seteuid?.(root);
    }
  });
  try {
    sys.connectNow(fd, socketAddress(address, port), target);
  } finally {
    sys.close(fd);
  }
}

/** Returns the destination ports of the SYNs that got through weft's firewall. */
function portsReached(host: TestNetns): readonly number[] {
  const listed = host.exec("nft", "list set inet ears ports");
  return [etcdPort, otherPort].filter((port) => listed.includes(`${port}`));
}

for (const underlay of families)
  test(`the etcd port accepts ${underlay} connections only from root on another manager`, () =>
    withTunnelFixture(underlay, async ({ hosts: [one, two, three], neighbor, outsider }) => {
      const target = two.host.netns;
      target.exec(
        "nft",
        `table inet ears { set ports { type inet_service; flags dynamic; }; chain input {
          type filter hook input priority 100; tcp flags syn add @ports { tcp dport }; }; }`,
      );
      const untracked = "type filter hook prerouting priority -350; meta l4proto tcp notrack";
      const own = underlayOf(2)[underlay];
      const callers = [
        ["a neighbor", neighbor.path, root, own],
        ["a worker", three.host.netns.path, root, own],
        ["a user of another manager", one.host.netns.path, nobody, own],
        ["a container of another manager", outsider.key, root, own],
        ["a user of the same manager", target.path, nobody, own],
        ["a user on loopback", target.path, nobody, { ipv4: "127.0.0.1", ipv6: "::1" }[underlay]],
        ["a neighbor that is not tracked", neighbor.path, root, own],
        ["another manager", one.host.netns.path, root, own],
      ] as const;
      const admitted: string[] = [];
      for (const [who, netns, user, address] of callers) {
        if (who.endsWith("not tracked"))
          target.exec("nft", `table inet ears { chain raw { ${untracked}; }; }`);
        target.exec("nft", "flush set inet ears ports");
        for (const port of [etcdPort, otherPort]) sendSyn(netns, user, address, port);
        await until(`${who} reaches the unprotected port`, () => portsReached(target).includes(otherPort));
        if (portsReached(target).includes(etcdPort)) admitted.push(who);
      }
      target.exec("nft", "delete table inet ears");
      assert.deepEqual(admitted, ["another manager"]);
    }));
