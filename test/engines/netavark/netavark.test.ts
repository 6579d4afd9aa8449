import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import path from "node:path";
import { test } from "node:test";
import { Attach, type ContainerEndpoint, NetworkCreate } from "../../../src/api/index.ts";
import { runPlugin } from "../../../src/cli/plugins.ts";
import { WeftError } from "../../../src/core/index.ts";
import { type AllOperations, sampleNetwork } from "../../api/fake-service.ts";
import { weft } from "../../cli/cli-fixture.ts";
import { repositoryDir } from "../../support/fixture-file.ts";

const container = "ad42".repeat(16);
const netns = "/run/netns/netns-6b0b";

/** A request captured from netavark 1.17 during `podman run` with Podman 5.8. */
const setup = {
  container_id: container,
  container_name: "web",
  port_mappings: [
    { container_port: 9000, host_ip: "", host_port: 9000, protocol: "udp", range: 2 },
    { container_port: 80, host_ip: "::1", host_port: 8080, protocol: "tcp", range: 1 },
  ],
  network: {
    dns_enabled: false,
    driver: "weft",
    id: "a172".repeat(16),
    internal: false,
    ipv6_enabled: false,
    name: "app",
    network_interface: null,
    options: null,
    ipam_options: { driver: "none" },
    subnets: null,
    routes: null,
    network_dns_servers: null,
  },
  network_options: {
    aliases: ["www", "ad42ad42ad42", "host-name"],
    interface_name: "eth0",
    static_ips: ["10.55.0.50"],
    static_mac: null,
    options: null,
  },
};

const endpoint: ContainerEndpoint = {
  NetworkID: "2e".repeat(32),
  EndpointID: "3d".repeat(32),
  Gateway: "10.55.0.1",
  IPAddress: "10.55.0.50",
  IPPrefixLen: 24,
  IPv6Gateway: "",
  GlobalIPv6Address: "fd00::32",
  GlobalIPv6PrefixLen: 64,
  MacAddress: "02:11:22:33:44:66",
  Interface: "eth0",
  Aliases: [],
  DNSNames: [],
  GwPriority: 0,
  DriverOpts: {},
};

/** Runs the netavark plugin. Returns its response and the mutating API calls that the plugin made. */
async function netavark(args: readonly string[], message: object, service: Partial<AllOperations>) {
  const { status, stdout, stderr, calls } = await weft(["netavark", ...args], {
    run: runPlugin,
    service,
    input: JSON.stringify(message),
  });
  assert.equal(stderr, "");
  const changes = calls.filter(([name]) => !["containers", "container", "network"].includes(name));
  return { status, response: stdout === "" ? undefined : JSON.parse(stdout), changes };
}

test("setup attaches the container, and teardown detaches it", async () => {
  const service = {
    createAttachment: async () => ({ ...endpoint, DnsSearch: ["weft-search.internal", "corp.test"] }),
  };
  const { status, response, changes } = await netavark(["setup", netns], setup, service);
  assert.equal(status, 0);
  assert.deepEqual(response, {
    dns_server_ips: ["127.0.0.11"],
    dns_search_domains: ["weft-search.internal", "corp.test"],
    interfaces: {
      eth0: {
        mac_address: "02:11:22:33:44:66",
        subnets: [{ ipnet: "10.55.0.50/24", gateway: "10.55.0.1" }, { ipnet: "fd00::32/64" }],
      },
    },
  });
  const request = Attach.parse({
    Container: container,
    Name: "web",
    Netns: netns,
    Ports: ["9000:9000/udp", "9001:9001/udp", "[::1]:8080:80/tcp"],
    Endpoint: {
      Network: "app",
      Aliases: ["www", "ad42ad42ad42", "host-name"],
      IPv4Address: "10.55.0.50",
      DriverOpts: { "com.docker.network.endpoint.ifname": "eth0" },
    },
  });
  assert.deepEqual(changes, [["createAttachment", request]]);

  const withDns = { ...setup, network_options: { ...setup.network_options, options: { dns: "192.0.2.53" } } };
  assert.deepEqual((await netavark(["setup", netns], withDns, service)).changes, [
    ["createAttachment", { ...request, Dns: ["192.0.2.53"] }],
  ]);
  assert.deepEqual(await netavark(["teardown", netns], setup, {}), {
    status: 0,
    response: undefined,
    changes: [["removeAttachment", { Container: container, Interface: "eth0" }]],
  });
});

/**
 * A request captured from Podman 5.8 for `podman network create -d weft --subnet 10.9.0.0/24 --gateway
 * 10.9.0.1 --internal --label a=b two`.
 */
const network = {
  name: "two",
  id: "2cb7".repeat(16),
  driver: "weft",
  created: "0001-01-01T00:00:00Z",
  subnets: [{ subnet: "10.9.0.0/24", gateway: "10.9.0.1" }],
  ipv6_enabled: false,
  internal: true,
  dns_enabled: true,
  labels: { a: "b" },
};
const recorded = { ...network, dns_enabled: false, ipam_options: { driver: "none" } };

test("create adds the network to weft and disables Podman's IPAM and DNS", async () => {
  const { response, changes } = await netavark(["create"], network, {});
  assert.deepEqual(response, recorded);
  const request = NetworkCreate.parse({
    Name: "two",
    Internal: true,
    IPAM: { Config: [{ Subnet: "10.9.0.0/24", Gateway: "10.9.0.1" }] },
    Options: {},
    Labels: { a: "b" },
  });
  assert.deepEqual(changes, [["createNetwork", request]]);
});

test("create reuses an existing weft network unless its settings differ", async () => {
  const existing = (Subnet: string, Internal = true) => ({
    createNetwork: () =>
      Promise.reject(new WeftError("NETWORK_EXISTS", "network with name two already exists")),
    network: async () => ({
      ...sampleNetwork,
      Internal,
      IPAM: { ...sampleNetwork.IPAM, Config: [{ Subnet }] },
    }),
  });
  assert.deepEqual((await netavark(["create"], network, existing("10.9.0.0/24"))).response, recorded);
  for (const other of [existing("10.8.0.0/24"), existing("10.9.0.0/24", false)]) {
    const { status, response } = await netavark(["create"], network, other);
    assert.deepEqual([status, response], [1, { error: "network with name two already exists" }]);
  }
});

test("create rejects settings that would have no effect", async () => {
  const lease_range = { start_ip: "10.9.0.10", end_ip: "10.9.0.20" };
  const ranged = { ...network, subnets: [{ subnet: "10.9.0.0/24", lease_range }] };
  for (const [setting, message] of [
    ["lease_range", ranged],
    ["dns_enabled", { ...network, dns_enabled: false }],
    ["network_interface", { ...network, network_interface: "br0" }],
  ] as const) {
    const { status, response, changes } = await netavark(["create"], message, {});
    assert.deepEqual([status, changes], [1, []]);
    assert.ok(response.error.includes(setting));
  }
});

test("returns a JSON error for an unknown command", async () => {
  const { status, response } = await netavark(["move"], {}, {});
  assert.equal(status, 1);
  assert.match(response.error, /unknown command "move"/);
});

test("weft-netavark info reports the version", () => {
  const program = path.join(repositoryDir(), "packaging/plugins/weft-netavark");
  const response = JSON.parse(execFileSync(program, ["info"], { encoding: "utf8" }));
  assert.deepEqual(response, { version: "1.0.0", api_version: "1.0.0" });
});
