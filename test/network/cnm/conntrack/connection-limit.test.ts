import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { systemClock } from "../../../../src/core/index.ts";
import { LinuxFacts } from "../../../../src/linux/facts/index.ts";
import { conntrack, NETLINK_NETFILTER } from "../../../../src/linux/kernel/netlink/index.ts";
import { families } from "../../../e2e/attack.ts";
import { createOutsider, outsiderGateways } from "../../../e2e/overlay-fixture.ts";
import { type TestHost, withHost } from "../../../e2e/test-host.ts";
import { until } from "../../../e2e/until.ts";
import { sendFrom } from "../../../support/packets/datagram.ts";

/** The mocked value of nf_conntrack_max. The real sysctl is host-wide, so tests cannot lower it. */
const capacity = 1500;

async function setUp(t: TestContext, host: TestHost, address: string) {
  const { sysctl } = LinuxFacts.prototype;
  t.mock.method(LinuxFacts.prototype, "sysctl", function (this: LinuxFacts, key: string, path?: string) {
    return key.endsWith("nf_conntrack_max") ? String(capacity) : sysctl.call(this, key, path);
  });
  const { controller } = host;
  const attacker = await createOutsider(host);
  const neighbor = await controller.createSandbox("neighbor", {
    endpoints: [{ network: controller.network("plain") }],
  });
  const socket = host.netns.netlink(NETLINK_NETFILTER);
  const count = () => conntrack.countFlows(socket) ?? 0;
  let port = 10_000;
  /** Starts UDP flows to the host, and returns how many of them got a conntrack entry. */
  const open = ({ key }: typeof attacker, flows: number, from: { source?: string } = {}) => {
    const first = port;
    while (port < first + flows) sendFrom(key, { address, port: port++, ...from }, Buffer.of(0));
    return conntrack.listFlows(socket).filter(({ original }) => (original.destinationPort ?? 0) >= first)
      .length;
  };
  for (const one of [attacker, neighbor]) await until("the gateway is resolved", () => open(one, 1) === 1);
  const offenders = async () => {
    await controller.connectionLimit.reconcile();
    return controller.connectionLimit.offenders();
  };
  return { attacker, neighbor, socket, count, open, offenders };
}

for (const family of families) {
  test(`temporarily blocks only the container that fills the conntrack table over ${family}`, (t) =>
    withHost(async (host) => {
      const { attacker, neighbor, socket, open, offenders } = await setUp(t, host, outsiderGateways[family]);
      assert.equal(open(attacker, 1000), 1000);
      assert.deepEqual(await offenders(), []);
      open(attacker, 250);
      assert.deepEqual(await offenders(), ["container outsider"]);
      assert.deepEqual([open(attacker, 5), open(neighbor, 5)], [0, 5]);
      assert.deepEqual(await host.controller.drift(), []);
      host.netns.exec("sh", "-c", "nft list table inet weft-limit | unshare -n nft -f -");

      conntrack.deleteFlows(socket, conntrack.listFlows(socket));
      assert.deepEqual(await offenders(), ["container outsider"]);
      assert.equal(open(attacker, 5), 5);

      const later = systemClock.monotonic() + 600_000;
      t.mock.method(systemClock, "monotonic", () => later);
      assert.deepEqual(await offenders(), []);
      assert.doesNotMatch(host.netns.exec("nft", "list tables"), /weft-limit/);
    }));

  test(`blocks a whole network that fills the conntrack table from spoofed ${family} addresses`, (t) =>
    withHost(async (host) => {
      const gateway = outsiderGateways[family];
      const { attacker, count, open, offenders } = await setUp(t, host, gateway);
      const spoof = (share: number) => {
        for (const digit of [0, 1, 2, 3])
          open(attacker, (capacity * share) / 4, { source: `${gateway}${digit}` });
      };
      spoof(0.84);
      assert.deepEqual(await offenders(), []);
      spoof(0.16);
      const { connections, isPartial } = await host.controller.policies.connections(100);
      assert.ok(isPartial && connections.length <= 100);
      assert.equal((await host.controller.policies.connections()).isPartial, false);

      assert.deepEqual(await offenders(), ["network plain"]);
      assert.ok(count() < capacity * 0.8);
      assert.equal(open(attacker, 5, { source: `${gateway}9` }), 0);
      await offenders();
      spoof(0.16);
      await offenders();
      assert.equal(
        open(attacker, 5, { source: `${gateway}9` }),
        0,
        "a repeat offender is blocked at 80% usage",
      );
      if (family === "ipv4") return; // IPv4 covers cleanup on purge, IPv6 on restart
      await host.controller.close();
      await (await host.open()).idle();
      assert.doesNotMatch(host.netns.exec("nft", "list tables"), /weft-limit/);
    }));
}
