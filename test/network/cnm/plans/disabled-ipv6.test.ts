import assert from "node:assert/strict";
import { test } from "node:test";
import type { Sandbox } from "../../../../src/network/cnm/index.ts";
import { flowsPerTask, setWeight, vips, withVip } from "../../../e2e/services/vip-fixture.ts";
import { type TestHost, withHost } from "../../../e2e/test-host.ts";
import { runProgram } from "../../../support/peers/programs.ts";

const off = (link: string) => ({ [`net.ipv6.conf.${link}.disable_ipv6`]: "1" });
const onEndpoint = (value: number) => ({
  "com.docker.network.endpoint.sysctls": `net.ipv6.conf.ifname.disable_ipv6=${value}`,
});

async function lookUp(netns: string, name: string, type: "A" | "AAAA"): Promise<string> {
  return (await runProgram(netns, "dig", ["+short", "@127.0.0.11", name, type])).trim();
}

async function assertIpv6({ controller }: TestHost, { key }: Sandbox, expected: boolean): Promise<void> {
  for (const kind of ["address", "route"])
    assert.equal((await runProgram(key, "ip", ["-6", kind])).includes("eth0"), expected, kind);
  assert.equal((await lookUp(key, "box", "AAAA")) !== "", expected);
  assert.notEqual(await lookUp(key, "box", "A"), "");
  assert.deepEqual(await controller.drift(), []);
}

for (const [title, sysctls, options, hasIpv6] of [
  ["disables IPv6 on all interfaces", off("all"), {}, false],
  ["disables IPv6 on new interfaces", off("default"), {}, false],
  ["disables IPv6 on one endpoint", {}, onEndpoint(1), false],
  ["lets an endpoint enable IPv6 again", off("all"), onEndpoint(0), true],
] as const)
  test(title, () =>
    withHost(async (host) => {
      const network = await host.controller.createNetwork("bridge", "app", { ipv6: true });
      const box = await host.controller.createSandbox("box", {
        sysctls,
        ports: ["80"],
        endpoints: [{ network, options }],
      });
      await assertIpv6(host, box, hasIpv6);
    }),
  );

for (const [occasion, notice] of Object.entries({
  "container start": (host: TestHost) => host.controller.sandbox("box").followEngine(),
  "a repair": (host: TestHost) => host.controller.repair(),
  "a restart": (host: TestHost) => host.controller.close().then(() => host.open()),
  "becoming a backend": (host: TestHost) => setWeight(host, "box", 1),
}))
  test(`withdraws IPv6 on ${occasion} if an engine disabled it after connecting`, () =>
    withHost(async (host) => {
      const network = await host.controller.createNetwork("bridge", "app", { ipv6: true });
      await host.controller.createSandbox("box", {
        netnsPath: host.far.path,
        ports: ["80"],
        endpoints: [{ network }],
      });
      host.far.exec("sysctl", "-qw", "net.ipv6.conf.all.disable_ipv6=1");
      await notice(host);
      await assertIpv6(host, host.controller.sandbox("box"), false);
    }));

test("refuses to disable IPv6 on an IPv6-only network", () =>
  withHost(async ({ controller }) => {
    const network = await controller.createNetwork("bridge", "app", { ipv4: false, ipv6: true });
    await assert.rejects(
      controller.createSandbox("box", { sysctls: off("all"), endpoints: [{ network }] }),
      /IPv6-only/,
    );
  }));

test("sends a service's IPv6 clients only to tasks that have IPv6", () =>
  withVip(async ({ host, network, client }) => {
    const { key } = await host.controller.createSandbox("box", {
      sysctls: off("all"),
      endpoints: [{ network }],
    });
    await setWeight(host, "box", 1);
    assert.equal(await lookUp(key, "web", "AAAA"), "");
    await setWeight(host, "a", 1);
    assert.equal(await lookUp(key, "web", "AAAA"), vips.ipv6);
    assert.deepEqual(await flowsPerTask(client, 4, { address: vips.ipv6 }), { a: 4 });
  }));
