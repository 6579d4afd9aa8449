import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import path from "node:path";
import { test } from "node:test";
import {
  Attach,
  type Container,
  ContainerCreate,
  containerLabel,
  type EndpointConfig,
} from "../../../src/api/index.ts";
import { runPlugin } from "../../../src/cli/plugins.ts";
import { WeftError } from "../../../src/core/index.ts";
import {
  type AllOperations,
  sampleEndpoint as endpoint,
  sampleContainer,
  sampleSummary,
} from "../../api/fake-service.ts";
import { weft } from "../../cli/cli-fixture.ts";
import { repositoryDir } from "../../support/fixture-file.ts";

const container = "ad42".repeat(16);
const netns = "/run/netns/netns-6b0b";
const environment = { CNI_CONTAINERID: container, CNI_IFNAME: "eth0", CNI_NETNS: netns };

const sandbox: Container = {
  ...sampleContainer,
  Name: "web",
  Labels: { [containerLabel]: container },
  Config: ContainerCreate.parse({
    Name: "web",
    Netns: netns,
    Labels: { [containerLabel]: container },
    Ports: ["8080:80/tcp"],
  }),
  Networks: { app: endpoint },
};

const none: Partial<AllOperations> = {
  containers: () => [],
  createAttachment: async () => ({ ...endpoint, DnsSearch: ["weft-search.internal", "corp.test"] }),
};
const existing = (one: Container): Partial<AllOperations> => ({
  containers: () => [sampleSummary],
  container: async () => one,
});

/** Sends a CNI request. Returns the result and the mutating API calls that the plugin made. */
async function cni(
  command: string,
  {
    service = none,
    env = {},
    config = {},
  }: { service?: Partial<AllOperations>; env?: Record<string, string>; config?: object } = {},
) {
  const { status, stdout, stderr, calls } = await weft(["cni"], {
    run: runPlugin,
    service,
    env: { CNI_COMMAND: command, ...environment, ...env },
    input: JSON.stringify({ cniVersion: "1.0.0", name: "app", type: "weft-cni", ...config }),
  });
  assert.equal(stderr, "");
  const changes = calls.filter(([name]) => !["containers", "container", "network", "drift"].includes(name));
  return { status, response: stdout === "" ? undefined : JSON.parse(stdout), changes };
}

/** The expected fields of the attach request and its endpoint. */
type Expected = Partial<Attach> & { readonly endpoint?: Partial<EndpointConfig> };

/** The ADD request that each runtime sends, and the attach request that it should produce. */
const additions: Readonly<Record<string, readonly [NonNullable<Parameters<typeof cni>[1]>, Expected]>> = {
  Podman: [
    {
      env: { CNI_ARGS: "IgnoreUnknown=1;K8S_POD_NAME=web;MAC=02:11:22:33:44:66;IP=10.55.0.50" },
      config: {
        cniVersion: "0.4.0",
        capabilities: { portMappings: true, aliases: true },
        runtimeConfig: {
          aliases: { app: ["www", "shop", "ad428cb01bf9"] },
          portMappings: [
            { hostPort: 8080, containerPort: 80, protocol: "tcp" },
            { hostPort: 5300, containerPort: 53, protocol: "udp", hostIP: "127.0.0.1" },
            { hostPort: 5300, containerPort: 53, protocol: "udp", hostIP: "::1" },
          ],
        },
      },
    },
    {
      Name: "web",
      Ports: ["8080:80/tcp", "127.0.0.1:5300:53/udp", "[::1]:5300:53/udp"],
      endpoint: {
        Aliases: ["www", "shop", "ad428cb01bf9"],
        IPv4Address: "10.55.0.50",
        MacAddress: "02:11:22:33:44:66",
      },
    },
  ],
  ctr: [{ env: { CNI_CONTAINERID: "default-t1", CNI_NETNS: "/proc/47/ns/net" } }, { Name: "default-t1" }],
  nerdctl: [
    {
      env: { CNI_ARGS: "NERDCTL_CNI_DHCP_HOSTNAME=shop;IgnoreUnknown=1;IP=10.55.0.50" },
      config: { args: { cni: { labels: [{ key: "tier", value: "front" }] } } },
    },
    { Name: container, Hostname: "shop", Labels: { tier: "front" }, endpoint: { IPv4Address: "10.55.0.50" } },
  ],
  Kubernetes: [
    {
      env: {
        CNI_ARGS: `IgnoreUnknown=1;K8S_POD_NAMESPACE=prod;K8S_POD_NAME=web-0;K8S_POD_INFRA_CONTAINER_ID=${container};K8S_POD_UID=7`,
      },
      config: {
        runtimeConfig: {
          ips: ["10.55.0.50/24", "fd00::32"],
          mac: "02:11:22:33:44:66",
          portMappings: [
            { hostPort: 0, containerPort: 81, protocol: "tcp", hostIP: "" },
            { HostPort: 8080, ContainerPort: 80, Protocol: "tcp", HostIP: "" }, // containerd's capitalization
          ],
          dns: { servers: ["127.0.0.11", "10.96.0.10"], searches: ["prod.svc"], options: ["ndots:5"] },
        },
      },
    },
    {
      Name: "web-0.prod",
      Labels: { "io.kubernetes.pod.name": "web-0", "io.kubernetes.pod.namespace": "prod" },
      Ports: ["8080:80/tcp"],
      Dns: ["10.96.0.10"],
      DnsSearch: ["prod.svc"],
      DnsOptions: ["ndots:5"],
      endpoint: { IPv4Address: "10.55.0.50", IPv6Address: "fd00::32", MacAddress: "02:11:22:33:44:66" },
    },
  ],
};

for (const [engine, [request, { endpoint: own, ...expected }]] of Object.entries(additions))
  test(`ADD from ${engine} attaches the container`, async () => {
    const { status, changes } = await cni("ADD", request);
    assert.equal(status, 0);
    const { CNI_CONTAINERID: id, CNI_NETNS: Netns } = { ...environment, ...request.env };
    const Endpoint = {
      Network: "app",
      Aliases: [],
      DriverOpts: { "com.docker.network.endpoint.ifname": "eth0" },
      ...own,
    };
    assert.deepEqual(changes, [
      ["createAttachment", Attach.parse({ ...expected, Container: id, Netns, Endpoint })],
    ]);
  });

test("formats the result for the configured CNI version and appends it to prevResult", async () => {
  const resolver = {
    nameservers: ["127.0.0.11", "127.0.0.11", "127.0.0.11"],
    search: ["weft-search.internal", "corp.test"],
  };
  const own = { name: "eth0", mac: "02:11:22:33:44:66", sandbox: netns };
  const four = { address: "10.55.0.50/24", gateway: "10.55.0.1" };
  const six = { address: "fd00::32/64", gateway: "fd00::1" };
  assert.deepEqual((await cni("ADD", { config: { cniVersion: "0.3.1" } })).response, {
    cniVersion: "0.3.1",
    interfaces: [own],
    ips: [
      { version: "4", ...four, interface: 0 },
      { version: "6", ...six, interface: 0 },
    ],
    dns: resolver,
  });
  const previous = { interfaces: [{ name: "lo" }], ips: [{ address: "127.0.0.1/8", interface: 0 }] };
  assert.deepEqual((await cni("ADD", { config: { cniVersion: "1.1.0", prevResult: previous } })).response, {
    cniVersion: "1.1.0",
    interfaces: [{ name: "lo" }, own],
    ips: [...previous.ips, { ...four, interface: 1 }, { ...six, interface: 1 }],
    dns: resolver,
  });
});

const detached = ["removeAttachment", { Container: container, Interface: "eth0" }];

test("DEL detaches the container even without a namespace", async () => {
  assert.deepEqual(await cni("DEL", { env: { CNI_NETNS: "" } }), {
    status: 0,
    response: undefined,
    changes: [detached],
  });
});

test("GC detaches a container only if it is not in valid-attachments and its namespace is gone", async () => {
  const alive = { ...sandbox, Config: { ...sandbox.Config, Netns: "/proc/self/ns/net" } };
  const listed = { "cni.dev/valid-attachments": [{ containerID: container, ifname: "eth0" }] };
  const changesOf = async (one: Container, config: object) =>
    (await cni("GC", { service: existing(one), config: { cniVersion: "1.1.0", ...config } })).changes;
  assert.deepEqual(await changesOf(sandbox, listed), []);
  assert.deepEqual(await changesOf(alive, {}), []);
  assert.deepEqual(await changesOf(sandbox, {}), [detached]);
  const starting = { ...sandbox, Networks: { app: { ...endpoint, Interface: "" } } };
  assert.deepEqual(await changesOf(starting, {}), []);
});

test("CHECK compares the container's addresses with the ADD result", async () => {
  const { response: prevResult } = await cni("ADD");
  const checked = (service: Partial<AllOperations>, ips = prevResult.ips) =>
    cni("CHECK", { service, config: { prevResult: { ...prevResult, ips } } });
  assert.equal((await checked(existing(sandbox))).status, 0);
  assert.equal((await checked(none)).response.code, 3);
  assert.match((await checked(existing(sandbox), [])).response.msg, /eth0 has the address 10\.55\.0\.50\/24/);
});

test("returns the error codes defined by the CNI spec", async () => {
  const fails = (error: WeftError) => ({
    ...none,
    network: () => Promise.reject(error),
    createAttachment: () => Promise.reject(error),
  });
  const full = fails(new WeftError("NO_AVAILABLE_ADDRESSES", "the pool is full"));
  const missing = fails(new WeftError("NETWORK_NOT_FOUND", "network app not found"));
  const cases = [
    [1, /unsupported cniVersion "0\.2\.0"/, "ADD", { config: { cniVersion: "0.2.0" } }],
    [4, /unknown CNI_COMMAND "MOVE"/, "MOVE", {}],
    [4, /CNI_CONTAINERID is not set/, "DEL", { env: { CNI_CONTAINERID: "" } }],
    [4, /CNI_NETNS is not set/, "ADD", { env: { CNI_NETNS: "" } }],
    [4, /unknown key "SIZE"/, "ADD", { env: { CNI_ARGS: "SIZE=7" } }],
    [7, /must set "name"/, "ADD", { config: { name: "" } }],
    [11, /the pool is full/, "ADD", { service: full }],
    [50, /network app not found/, "STATUS", { service: missing }],
    [100, /network app not found/, "ADD", { service: missing }],
  ] as const;
  for (const [code, message, command, use] of cases) {
    const { status, response, changes } = await cni(command, use);
    assert.equal(status, 1);
    assert.match(response.msg, message);
    assert.equal(response.code, code, response.msg);
    assert.ok(changes.every(([name]) => name === "createAttachment"));
  }
});

test("returns error code 6 for a config that is not valid JSON", async () => {
  const { status, stdout } = await weft(["cni"], { run: runPlugin, env: { CNI_COMMAND: "ADD" }, input: "{" });
  assert.equal(status, 1);
  assert.equal(JSON.parse(stdout).code, 6);
});

test("weft-cni VERSION lists the supported spec versions", async () => {
  const program = path.join(repositoryDir(), "packaging/plugins/weft-cni");
  const { supportedVersions } = JSON.parse(
    execFileSync(program, { env: { CNI_COMMAND: "VERSION" }, encoding: "utf8" }),
  );
  assert.equal(supportedVersions.length, 4);
  for (const cniVersion of supportedVersions)
    assert.equal((await cni("STATUS", { config: { cniVersion } })).status, 0);
});

test("CHECK fails for a missing interface only if it belongs to the checked container", async () => {
  const { response: prevResult } = await cni("ADD");
  for (const id of [endpoint.EndpointID, "other"]) {
    const drift = async () => [{ Drift: "missing" as const, Object: "link", UsedBy: [], EndpointIDs: [id] }];
    const { status } = await cni("CHECK", {
      service: { ...existing(sandbox), drift },
      config: { prevResult },
    });
    assert.equal(status === 0, id === "other");
  }
});
