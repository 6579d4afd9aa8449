import assert from "node:assert/strict";
import { once } from "node:events";
import { suite, test } from "node:test";
import { fileURLToPath } from "node:url";
import type { TestNetns } from "../support/netns-fixture.ts";
import type { DnsResult } from "./agent-protocol.ts";
import { setHostResolvConf, type TestHost, withHost } from "./test-host.ts";
import { until } from "./until.ts";
import { farAddresses, joinFarToHost, joinToHost, outsideAddresses } from "./uplink.ts";

const program = fileURLToPath(new URL("./name-server-program.ts", import.meta.url));

function resolved(...data: readonly string[]): DnsResult {
  return { rcode: "NOERROR", data: data.toSorted() };
}

/** Starts a DNS server that answers every query with `answer`. It exits with the namespace. */
async function nameServer(netns: TestNetns, answer: string): Promise<void> {
  const child = netns.start(process.execPath, [program, answer], { stdio: ["ignore", "pipe", "inherit"] });
  assert.ok(child.stdout);
  await once(child.stdout, "data", { signal: AbortSignal.timeout(10_000) });
}

/** Runs DNS servers on the host and two external hosts. The host's resolv.conf points to `outside`. */
const withServers = (work: (host: TestHost) => Promise<void>) =>
  withHost(work, {
    prepare: async (host) => {
      await joinToHost(host);
      await joinFarToHost(host);
      await nameServer(host.outside, "203.0.113.1");
      await nameServer(host.far, "203.0.113.2");
      await nameServer(host.netns, "203.0.113.3");
      setHostResolvConf(host, `nameserver ${outsideAddresses.ipv4}\n`);
    },
  });

suite("DNS forwarding", () => {
  test("forwards external queries to the host's DNS servers over UDP and TCP", () =>
    withServers(async (host) => {
      const network = await host.controller.createNetwork("bridge", "net");
      const sandbox = await host.controller.createSandbox("box", { endpoints: [{ network }] });
      const agent = await host.agent(sandbox);
      for (const transport of ["udp", "tcp"] as const)
        assert.deepEqual(await agent.name("www.example.org", "A", transport), resolved("203.0.113.1"));
    }));

  test("follows changes to the host's resolv.conf, including a switch to a loopback server", () =>
    withServers(async (host) => {
      const network = await host.controller.createNetwork("bridge", "net");
      const sandbox = await host.controller.createSandbox("box", { endpoints: [{ network }] });
      const agent = await host.agent(sandbox);
      assert.deepEqual(await agent.name("www.example.org"), resolved("203.0.113.1"));
      for (const [server, answer] of [
        [farAddresses.ipv4, "203.0.113.2"],
        ["127.0.0.1", "203.0.113.3"],
      ] as const) {
        setHostResolvConf(host, `nameserver ${server}\nsearch ${answer}.test\n`);
        await until(`queries are forwarded to ${server}`, async () =>
          (await agent.name("www.example.org")).data.includes(answer),
        );
        assert.match(
          await agent.ask("read", { path: "/etc/resolv.conf" }),
          new RegExp(`^search ${answer}.test$`, "m"),
        );
      }
    }));

  test("queries custom DNS servers from the container's network namespace", () =>
    withServers(async (host) => {
      const network = await host.controller.createNetwork("bridge", "net");
      const sandbox = await host.controller.createSandbox("box", {
        dns: [farAddresses.ipv4],
        endpoints: [{ network }],
      });
      const agent = await host.agent(sandbox);
      assert.deepEqual(await agent.name("www.example.org"), resolved("203.0.113.2"));
      const own = await host.controller.createSandbox("own", {
        dns: ["127.0.0.1"],
        endpoints: [{ network }],
      });
      const server = host.run(own, [process.execPath, program, "203.0.113.4"], ["ignore", "pipe", "inherit"]);
      assert.ok(server.stdout);
      await once(server.stdout, "data", { signal: AbortSignal.timeout(10_000) });
      assert.deepEqual(await (await host.agent(own)).name("www.example.org"), resolved("203.0.113.4"));
    }));

  test("returns SERVFAIL for external names while a container is only on internal networks", () =>
    withServers(async (host) => {
      const inner = await host.controller.createNetwork("bridge", "inner", { internal: true });
      const outer = await host.controller.createNetwork("bridge", "outer");
      const sandbox = await host.controller.createSandbox("box", { endpoints: [{ network: inner }] });
      const agent = await host.agent(sandbox);
      assert.equal((await agent.name("www.example.org")).rcode, "SERVFAIL");
      const endpoint = await sandbox.connect(outer);
      assert.deepEqual(await agent.name("www.example.org"), resolved("203.0.113.1"));
      await endpoint.leave();
      assert.equal((await agent.name("www2.example.org")).rcode, "SERVFAIL");
    }));
});
