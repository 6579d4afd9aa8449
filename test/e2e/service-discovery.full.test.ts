import assert from "node:assert/strict";
import { once } from "node:events";
import { suite, test } from "node:test";
import { fileURLToPath } from "node:url";
import { parseAddress } from "../../src/core/index.ts";
import { reverseName } from "../network/dns/reverse-names.ts";
import type { DnsResult } from "./agent-protocol.ts";
import { addressesOf } from "./sandbox-addresses.ts";
import { setHostResolvConf, type TestHost, withHost } from "./test-host.ts";

const unknown: DnsResult = { rcode: "NXDOMAIN", data: [] };
/** The answer for an external name when there is no upstream server. */
const servfail: DnsResult = { rcode: "SERVFAIL", data: [] };

function resolved(...data: readonly string[]): DnsResult {
  return { rcode: "NOERROR", data: data.toSorted() };
}

/** Creates a network with two sandboxes: `web`, which has a hostname and aliases, and `client`. */
async function webAndClient({ controller }: TestHost) {
  const network = await controller.createNetwork("bridge", "blue", { ipv6: true });
  const web = await controller.createSandbox("web", {
    hostname: "www",
    endpoints: [{ network, name: "web-endpoint", aliases: ["shop", "Store"] }],
  });
  const client = await controller.createSandbox("client", { endpoints: [{ network }] });
  return { network, web, client };
}

const withoutUpstream = (work: (host: TestHost) => Promise<void>) =>
  withHost(work, { prepare: async (host) => setHostResolvConf(host, "search example.test\n") });

suite("DNS service discovery", () => {
  test("resolves a container by name, alias, short ID and hostname, over UDP and TCP", () =>
    withoutUpstream(async (host) => {
      const { web, client } = await webAndClient(host);
      const agent = await host.agent(client);
      const { ipv4, ipv6 } = await addressesOf(web);
      for (const name of ["web", "web-endpoint", "shop", "store", "STORE", web.id.slice(0, 12), "www"]) {
        for (const transport of ["udp", "tcp"] as const) {
          assert.deepEqual(await agent.name(name, "A", transport), resolved(ipv4), `${name} ${transport}`);
          assert.deepEqual(await agent.name(name, "AAAA", transport), resolved(ipv6), `${name} ${transport}`);
        }
      }
      for (const transport of ["udp", "tcp"] as const) {
        assert.deepEqual(await agent.name("web.blue", "A", transport), resolved(ipv4));
        assert.deepEqual(await agent.name("nobody.blue", "A", transport), unknown);
        assert.deepEqual(await agent.name("nobody", "A", transport), unknown);
      }
    }));

  test("resolves a fully qualified hostname, whether or not the domain is set separately", () =>
    withoutUpstream(async (host) => {
      const { network, client } = await webAndClient(host);
      const agent = await host.agent(client);
      const cases = [
        ["app.corp.test", { hostname: "app.corp.test" }],
        ["mail.corp.test", { hostname: "mail", domainName: "corp.test" }],
      ] as const;
      for (const [full, names] of cases) {
        const sandbox = await host.controller.createSandbox(`of-${full}`, {
          ...names,
          endpoints: [{ network }],
        });
        assert.deepEqual(await agent.name(full), resolved((await addressesOf(sandbox)).ipv4));
      }
    }));

  test("reverse-resolves an address to its container's name", () =>
    withoutUpstream(async (host) => {
      const { web, client } = await webAndClient(host);
      const agent = await host.agent(client);
      const { ipv4, ipv6 } = await addressesOf(web);
      for (const address of [ipv4, ipv6]) {
        const name = reverseName(parseAddress(address));
        for (const transport of ["udp", "tcp"] as const) {
          const { rcode, data } = await agent.name(name, "PTR", transport);
          assert.equal(rcode, "NOERROR");
          assert.ok(data.includes("web.blue"), `${address}: ${data.join(" ")}`);
        }
      }
    }));

  test("three containers resolve and reach each other through the system resolver", () =>
    withoutUpstream(async (host) => {
      const network = await host.controller.createNetwork("bridge", "blue", { ipv6: true });
      const sandboxes = await Promise.all(
        ["one", "two", "three"].map((name) =>
          host.controller.createSandbox(name, { endpoints: [{ network, aliases: ["all"] }] }),
        ),
      );
      const addresses = await Promise.all(sandboxes.map((sandbox) => addressesOf(sandbox)));
      const allAddresses = addresses.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]).toSorted();
      const agents = await Promise.all(sandboxes.map((sandbox) => host.agent(sandbox)));
      for (const agent of agents) {
        for (const [i, { containerId }] of sandboxes.entries()) {
          const { ipv4 = "", ipv6 = "" } = addresses[i] ?? {};
          assert.deepEqual(await agent.ask("lookup", { name: containerId }), [ipv4, ipv6].toSorted());
          await agent.reach(containerId);
        }
        assert.deepEqual(await agent.ask("lookup", { name: "all" }), allAddresses);
      }
    }));

  test("busybox fetches a page from another container by its name", () =>
    withoutUpstream(async (host) => {
      const { web, client } = await webAndClient(host);
      host.run(web, ["busybox", "httpd", "-f", "-p", "80", "-h", "/etc"]);
      const fetchPage = "until busybox wget -qO- http://shop/hostname; do sleep 0.02; done";
      assert.equal(await host.output(client, "timeout", "10", "sh", "-c", fetchPage), "www\n");
      assert.match(
        await host.output(client, "busybox", "ping", "-c", "1", "-W", "5", "web"),
        /1 packets received/,
      );
    }));

  test("drops a container's DNS records when it leaves the network, and restores them when it rejoins", () =>
    withoutUpstream(async (host) => {
      const { network, web, client } = await webAndClient(host);
      const agent = await host.agent(client);
      const { ipv4 } = await addressesOf(web);
      const names = ["web", "shop", "www", "web.blue", web.id.slice(0, 12)];
      const reverse = reverseName(parseAddress(ipv4));
      const endpoint = network.endpoint("web-endpoint");
      await endpoint.leave();
      for (const name of names) assert.deepEqual(await agent.name(name), unknown, name);
      assert.deepEqual(await agent.name(reverse, "PTR"), unknown);
      await endpoint.join(web);
      for (const name of names) assert.deepEqual(await agent.name(name), resolved(ipv4), name);
      await web.delete();
      for (const name of names) assert.deepEqual(await agent.name(name, "A", "tcp"), unknown, name);
    }));

  test("resolves a container's names only for containers that share a network with it", () =>
    withoutUpstream(async (host) => {
      const { network, web } = await webAndClient(host);
      const red = await host.controller.createNetwork("bridge", "red", { ipv6: true });
      const outsider = await host.controller.createSandbox("outsider", { endpoints: [{ network: red }] });
      const agent = await host.agent(outsider);
      const { ipv4 } = await addressesOf(web);
      for (const name of ["web", "shop", "www", "web.red", web.id.slice(0, 12)]) {
        assert.deepEqual(await agent.name(name), unknown, name);
        assert.deepEqual(await agent.name(name, "AAAA", "tcp"), unknown, name);
      }
      assert.deepEqual(await agent.name("web.blue"), servfail);
      assert.equal((await agent.name(reverseName(parseAddress(ipv4)), "PTR")).rcode, "NXDOMAIN");
      const second = await outsider.connect(network);
      assert.deepEqual(await agent.name("web"), resolved(ipv4));
      assert.deepEqual(await agent.name("web.red"), unknown);
      await second.leave();
      assert.deepEqual(await agent.name("web"), unknown);
    }));

  test("a --link alias resolves only in the container that defines it", () =>
    withoutUpstream(async (host) => {
      const { network, web } = await webAndClient(host);
      const linked = await host.controller.createSandbox("linked", {
        endpoints: [{ network, links: { db: "web", later: "to-come" } }],
      });
      const [agent, other] = [await host.agent(linked), await host.agent(host.controller.sandbox("client"))];
      const { ipv4 } = await addressesOf(web);
      assert.deepEqual(await agent.name("db"), resolved(ipv4));
      assert.deepEqual(await agent.name("db.blue"), resolved(ipv4));
      assert.deepEqual(await other.name("db"), unknown);
      assert.deepEqual(await agent.name("later"), unknown);
      const late = await host.controller.createSandbox("to-come", { endpoints: [{ network }] });
      assert.deepEqual(await agent.name("later"), resolved((await addressesOf(late)).ipv4));
    }));

  test("an --add-host entry resolves over DNS only in the container that defines it", () =>
    withoutUpstream(async (host) => {
      const { network, client } = await webAndClient(host);
      const hosts = { "host.docker.internal": ["192.0.2.1", "fd00::9"], printer: "192.0.2.7" };
      const sandbox = await host.controller.createSandbox("own", {
        extraHosts: hosts,
        endpoints: [{ network }],
      });
      const [agent, other] = [await host.agent(sandbox), await host.agent(client)];
      assert.deepEqual(await agent.name("host.docker.internal"), resolved("192.0.2.1"));
      assert.deepEqual(await agent.name("host.docker.internal", "AAAA", "tcp"), resolved("fd00::9"));
      assert.deepEqual(await agent.name("printer"), resolved("192.0.2.7"));
      assert.deepEqual(await agent.name("printer", "AAAA"), resolved());
      assert.deepEqual(await other.name("printer"), unknown);
    }));

  test("a sandbox can run its own DNS server on port 53 alongside the embedded resolver", () =>
    withoutUpstream(async (host) => {
      const { web, client } = await webAndClient(host);
      const program = fileURLToPath(new URL("./name-server-program.ts", import.meta.url));
      const server = host.run(web, [process.execPath, program], ["ignore", "pipe", "inherit"]);
      assert.ok(server.stdout);
      await once(server.stdout, "data", { signal: AbortSignal.timeout(10_000) });
      const { ipv4 } = await addressesOf(web);
      const agents = await Promise.all([web, client].map((sandbox) => host.agent(sandbox)));
      for (const agent of agents) {
        for (const transport of ["udp", "tcp"] as const) {
          const own = await agent.ask("query", { name: "any.thing", type: "A", transport, server: ipv4 });
          assert.deepEqual(own, resolved("203.0.113.7"));
          assert.deepEqual(await agent.name("web", "A", transport), resolved(ipv4));
          assert.deepEqual(await agent.name("any.thing", "A", transport), servfail);
        }
      }
    }));

  test("the embedded resolver does not intercept non-DNS traffic to 127.0.0.11", () =>
    withoutUpstream(async (host) => {
      const { client } = await webAndClient(host);
      const agent = await host.agent(client);
      for (const protocol of ["tcp", "icmp"] as const) await agent.reach("127.0.0.11", protocol);
      for (const protocol of ["tcp", "udp"] as const) await agent.reach("127.0.0.1", protocol);
      assert.equal((await agent.name("web")).rcode, "NOERROR");
    }));
});
