import assert from "node:assert/strict";
import { test } from "node:test";
import { parsePrefix } from "../../../../src/core/index.ts";
import { FakeHostFacts } from "../dry-run/fake-host.ts";
import { withFakeHost } from "../world.ts";

const table: readonly (readonly [routes: readonly string[], subnet: string])[] = [
  [["172.17.13.0/24"], "172.18.0.0/16"],
  [["172.17.0.0/16", "172.18.0.9/32"], "172.19.0.0/16"],
  [["0.0.0.0/1", "128.0.0.0/1"], "172.17.0.0/16"],
  [["172.16.0.0/12"], "192.168.0.0/20"],
  [["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"], "172.17.0.0/16"],
  [["172.16.0.0/12", "192.168.0.0/16", "172.16.0.0/14", "172.20.0.0/24"], "172.21.0.0/16"],
  [["172.16.0.0/13", "172.24.0.0/13", "192.168.0.0/17", "192.168.128.0/17"], "172.17.0.0/16"],
];

test("prefers a subnet that overlaps no host route", () =>
  withFakeHost(async ({ controller, bare: { facts } }) => {
    assert.ok(facts instanceof FakeHostFacts);
    for (const [routes, subnet] of table) {
      facts.routes = routes.map((one) => ({
        destination: parsePrefix(one),
        table: 52,
        link: "tun0",
        gateways: [],
      }));
      const network = await controller.createNetwork("bridge", "n1");
      assert.equal(network.info().pools[0]?.pool, subnet, routes.join(" "));
      await network.delete();
    }
  }));

for (const [options, subnet] of [
  [{ dns: ["172.17.0.53"] }, "172.18.0.0/16"],
  [{ dns: ["172.18.0.53"], extraHosts: { db: "172.17.9.9" } }, "172.19.0.0/16"],
  [{ extraHosts: { db: "::ffff:172.17.9.9" } }, "172.18.0.0/16"],
  [{ dns: ["127.0.0.1", "192.0.2.53"] }, "172.17.0.0/16"],
] as const)
  test(`automatic subnets avoid addresses used by a sandbox with ${JSON.stringify(options)}`, () =>
    withFakeHost(async ({ controller }) => {
      await controller.createSandbox("box", options);
      const network = await controller.createNetwork("bridge", "n1");
      assert.equal(network.info().pools[0]?.pool, subnet);
    }));

test("an automatic subnet never shadows an entire host route", () =>
  withFakeHost(
    async ({ controller, bare: { facts } }) => {
      assert.ok(facts instanceof FakeHostFacts);
      facts.routes = [{ destination: parsePrefix("10.7.0.0/24"), table: 254, link: "tun0", gateways: [] }];
      await assert.rejects(controller.createNetwork("bridge", "n1"), /the host already uses 10\.7\.0\.0\/24/);
    },
    { pools: [{ base: "10.7.0.0/24", size: 24 }] },
  ));
