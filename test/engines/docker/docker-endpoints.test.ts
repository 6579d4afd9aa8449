import assert from "node:assert/strict";
import { containerLabel, type NetworkCreateInput } from "../../../src/api/index.ts";
import { parseAddress, parseMac } from "../../../src/core/index.ts";
import { request } from "../../containers/container-fixture.ts";
import type { EngineFixture } from "../engine-fixture.ts";
import { type ConnectOptions, dockerTest, sandboxKey } from "./docker-fixture.ts";

const published = [{ Proto: 6, Port: 80, HostPort: 8080 }];
const gateways = {
  Gateway: "10.66.0.1",
  GatewayIPv6: "fd66::1",
  StaticRoutes: [],
  DisableGatewayService: false,
};
const onlySandbox = ({ controller }: EngineFixture) => controller.sandboxes()[0] ?? assert.fail("no sandbox");
const interfaceOf = (host: EngineFixture) => onlySandbox(host).endpoints()[0]?.record().join?.ifname;
const hasResolver = ({ containers }: EngineFixture) =>
  containers.world.resources.all.some(({ type }) => type === "dns-listener");

dockerTest(
  "returns an interface, gateways and a MAC address without calling the Docker API",
  async (docker, host) => {
    const requestCount = host.engine.requests.length;
    const { ids, created, joined, addresses } = await docker.connect();
    assert.deepEqual(joined, {
      InterfaceName: { SrcName: "weft1eeeeeeeeee", DstPrefix: "eth" },
      ...gateways,
    });
    const endpoint = onlySandbox(host).endpoints()[0]?.record();
    assert.deepEqual(created, { Interface: { MacAddress: endpoint?.macAddress } });
    assert.deepEqual(
      [endpoint?.id, endpoint?.addresses.map(({ address }) => address)],
      [ids.EndpointID, addresses],
    );
    for (const method of ["EndpointOperInfo", "Leave", "DeleteEndpoint", "Leave", "DeleteEndpoint"])
      await host.engine.plugin(`NetworkDriver.${method}`, ids);
    assert.deepEqual([host.controller.sandboxes(), host.engine.requests.length], [[], requestCount]);
  },
);

dockerTest("honors the requested MAC address, interface name and address families", async (docker, host) => {
  const ifname = (name: string) => ({ "com.docker.network.endpoint.ifname": name });
  const { created, joined } = await docker.connect({
    mac: "02:11:22:33:44:55",
    driverOptions: ifname("lan0"),
    families: [4],
  });
  assert.deepEqual(
    [created, joined.InterfaceName],
    [{ Interface: {} }, { SrcName: "weft1eeeeeeeeee", DstPrefix: "lan" }],
  );
  const { macAddress, addresses } = onlySandbox(host).endpoints()[0]?.record() ?? {};
  assert.deepEqual([macAddress, addresses?.length], ["02:11:22:33:44:55", 1]);
  for (const name of ["lan", "lan1", "lan10", "0"])
    await assert.rejects(
      docker.connect({ key: "b2", driverOptions: ifname(name) }),
      /end in a single 0/,
      name,
    );
});

const bridge = (name: string, value: string) => ({
  Options: { [`com.docker.network.bridge.${name}`]: value },
});
const loopback = bridge("host_binding_ipv4", "127.0.0.1");
const listing = { Labels: { "weft.docker.list-exposed-ports": "true" } };
const exposed = [{ Proto: 6, Port: 80 }];

/**
 * Test cases for whether Docker or weft publishes a container's ports. Docker publishes them when the Join
 * response has no gateway and does not set DisableGatewayService.
 */
const publishers: readonly (readonly [string, Partial<NetworkCreateInput>, ConnectOptions, string])[] = [
  ["no ports", {}, {}, "nobody"],
  ["a published port", {}, { published }, "docker"],
  ["an exposed port", {}, { exposed }, "nobody"],
  ["an exposed port and list-exposed-ports enabled", listing, { exposed }, "docker"],
  ["no ports and list-exposed-ports enabled", listing, {}, "nobody"],
  ["a task", {}, { published, driverOptions: { "weft.publish": "true" } }, "weft"],
  ["a routed network", bridge("gateway_mode_ipv4", "routed"), { published }, "weft"],
  ["an internal network", { Internal: true }, { published }, "nobody"],
  ["a loopback binding", loopback, { published: [{ ...published[0], HostIP: "127.0.0.1" }] }, "docker"],
  ["a wildcard binding", bridge("host_binding_ipv4", "0.0.0.0"), { published }, "docker"],
];
for (const [what, network, start, expected] of publishers)
  dockerTest(`with ${what}, ${expected} publishes ports`, async (docker, host) => {
    await docker.createNetwork("other", network);
    const { joined } = await docker.connect({ ...start, network: "other" });
    const byDocker = joined.Gateway === undefined && joined.DisableGatewayService !== true;
    const sandbox = onlySandbox(host);
    assert.equal(byDocker ? "docker" : sandbox.info().ports.length > 0 ? "weft" : "nobody", expected);
    assert.equal(sandbox.endpoints()[0]?.record().join?.handover?.ipv6Route, byDocker);
  });

dockerTest(
  "rejects and rolls back a container whose port bindings conflict with the network's options",
  async (docker, host) => {
    await docker.createNetwork("private", loopback);
    await assert.rejects(docker.connect({ network: "private", published }), /Use -p 127.0.0.1:8080:80\/tcp/);
    assert.deepEqual(
      host.controller
        .network("private")
        .status()
        .pools.map(({ inUse }) => Number(inUse)),
      [3],
    );
    await docker.createNetwork("routed", bridge("gateway_mode_ipv4", "routed"));
    await docker.connect({ network: "routed", published });
    await assert.rejects(docker.connect({ published }), /one of them uses routed mode/);
    await docker.connect({ key: "b2", published });
    await assert.rejects(
      docker.connect({ key: "b2", network: "routed", published }),
      /one of them uses routed mode/,
    );
  },
);

dockerTest("finishes sandbox setup before responding to Docker 28", async (docker, host) => {
  docker.setUp("a1");
  const { ids, addresses } = await docker.connect();
  assert.deepEqual([hasResolver(host), interfaceOf(host)], [true, ""]);
  docker.setUp("a1", addresses);
  await host.engine.plugin("NetworkDriver.EndpointOperInfo", ids);
  assert.equal(interfaceOf(host), "eth0");
  await host.engine.plugin("NetworkDriver.Leave", ids);
  assert.equal(interfaceOf(host), "");
});

for (const crashes of [false, true])
  dockerTest(
    `polls for the container's namespace on older Docker versions${crashes ? ", even after a crash" : ""}`,
    async (docker, host) => {
      const { ids, addresses } = await docker.connect();
      host.engine.members.set("c1", ids.EndpointID);
      if (crashes) await host.crash();
      assert.equal(hasResolver(host), false);
      docker.setUp("a1");
      await host.until(() => hasResolver(host), { wake: true });
      docker.setUp("a1", addresses);
      await host.until(() => interfaceOf(host) === "eth0", { wake: true });
    },
  );

dockerTest("logs a timeout if Docker never moves the interface", async (docker, host) => {
  await docker.connect();
  host.containers.clock.pass(120_000);
  await host.until(
    () =>
      host.logged.some((line) =>
        line.includes("timed out waiting for Docker to move interfaces into container docker-a1"),
      ),
    {
      wake: true,
    },
  );
});

dockerTest("a Join interrupted by a restart tells the user to retry", async (_docker, { engine }) => {
  const join = { EndpointID: "e".repeat(64), SandboxKey: sandboxKey("a1") };
  await assert.rejects(engine.plugin("NetworkDriver.Join", join), /weft restarted .*\. Try again/);
});

/** Returns Docker's inspect response for a container on `app`. */
const inspected = (name: string) => ({
  Name: `/${name}`,
  Config: { Image: "nginx", Tty: false, Labels: { tier: "front", [containerLabel]: "forged" } },
  NetworkSettings: {
    SandboxKey: sandboxKey("a1"),
    Networks: { app: { Aliases: ["www", "no name"], DNSNames: [name, "myhost"] }, own: { Aliases: null } },
  },
});

for (const [event, attributes] of [
  [["container", "start", "c1"], {}],
  [["container", "rename", "c1"], {}],
  [["network", "connect", "n1"], { type: "weft", container: "c1" }],
] as const)
  dockerTest(
    `syncs the container's name, labels and aliases on a ${event[1]} event`,
    async (docker, host) => {
      await docker.connect();
      host.engine.containers.set("c1", inspected("web"));
      host.engine.emit("container", "start", "gone");
      host.engine.emit(event[0], event[1], event[2], attributes);
      await host.until(() => [...host.containers.registry.all()][0]?.name === "web");
      assert.deepEqual(host.containers.registry.find("web").config.Labels, {
        tier: "front",
        [containerLabel]: "docker-a1",
      });
      const { name, aliases } = host.controller.sandbox("web").endpoints()[0]?.record() ?? {};
      assert.deepEqual([name, aliases, host.logged], ["web", ["web", "www", "myhost"], []]);
      // The old name can be reused.
      await host.containers.manager.createContainer(
        request({ Name: "docker-a1", Networks: [{ Network: "app" }] }),
        { start: false },
      );
    },
  );

dockerTest(
  "records a container's labels and docker_gwbridge port together for policy enforcement",
  async (docker, host) => {
    docker.setUp("a1", (await docker.connect()).addresses);
    const sandbox = host.controller.sandbox("docker-a1");
    assert.equal(sandbox.info().labels, undefined);
    const port = {
      link: "veth1",
      mac: parseMac("02:00:00:00:00:01"),
      addresses: [parseAddress("169.254.64.2")],
    };
    host.facts.gatewayPorts.set(sandboxKey("a1"), [port]);
    const details = inspected("web");
    const Ports = { "80/tcp": [{ HostIp: "::", HostPort: "8080" }], "81/tcp": null };
    host.engine.containers.set("c1", { ...details, NetworkSettings: { ...details.NetworkSettings, Ports } });
    host.engine.emit("container", "start", "c1");
    await host.until(() => sandbox.info().labels?.given.tier === "front");
    const { gatewayPort, engineBindings } = sandbox.info();
    assert.deepEqual(
      [gatewayPort, engineBindings],
      [port, [{ protocol: "tcp", port: 80, hostAddress: "::", hostPort: 8080 }]],
    );
  },
);

dockerTest("adds a suffix to a name that collides with a weft container", async (docker, host) => {
  await host.containers.manager.createContainer(request({ Name: "web" }), { start: false });
  await docker.connect();
  host.engine.containers.set("c1", inspected("web"));
  host.engine.emit("container", "start", "c1");
  await host.until(() => host.containers.sandboxNames().some((name) => /^web-[0-9a-f]{12}$/.test(name)));
});

dockerTest(
  "after a restart, drops containers that Docker removed and syncs the names of the rest",
  async (docker, host) => {
    const { ids } = await docker.connect();
    await docker.connect({ key: "b2" });
    await host.crash(() => {
      host.engine.members.set("c1", ids.EndpointID);
      host.engine.containers.set("c1", inspected("web"));
    });
    await host.until(
      () => host.containers.registry.size === 1 && [...host.containers.registry.all()][0]?.name === "web",
    );
    await host.crash();
    assert.deepEqual(host.containers.sandboxNames(), ["web"]);
  },
);

dockerTest("cleans up a Docker container that weft has already disconnected", async (docker, host) => {
  const { ids } = await docker.connect();
  await host.networks.disconnect("app", { Container: "docker-a1", Force: true });
  await host.engine.plugin("NetworkDriver.DeleteEndpoint", ids);
  assert.deepEqual(host.containers.sandboxNames(), []);
});

for (const networks of [
  ["inner", "routed"],
  ["routed", "inner"],
])
  dockerTest(
    `publishes ports on a routed network (connection order: ${networks.join(", ")})`,
    async (docker, host) => {
      await docker.createNetwork("inner", { Internal: true });
      await docker.createNetwork("routed", bridge("gateway_mode_ipv4", "routed"));
      for (const network of networks) await docker.connect({ network, published });
      assert.deepEqual(
        onlySandbox(host)
          .ports()
          .map(({ port }) => port),
        [80],
      );
    },
  );

dockerTest("takes a task's container name from the weft.name driver option", async (docker, host) => {
  await docker.connect({ network: "app", driverOptions: { "weft.name": "shop_api.1.0123456789ab" } });
  assert.equal(onlySandbox(host).containerId, "shop_api.1.0123456789ab");
});

dockerTest("new subnets avoid a container's DNS servers and extra hosts", async (docker, host) => {
  await docker.connect();
  const HostConfig = {
    Dns: ["172.17.0.53", "172.18.0.53"],
    ExtraHosts: ["db:172.19.0.5", "host:host-gateway"],
  };
  host.engine.containers.set("c1", { ...inspected("web"), HostConfig });
  host.engine.emit("container", "start", "c1");
  await host.until(() => [...host.containers.registry.all()][0]?.name === "web");
  await host.createNetwork("next");
  assert.equal(host.controller.network("next").info().pools[0]?.pool, "172.20.0.0/16");
});

dockerTest(
  "binds a task's port on IPv4 and IPv6 before Docker creates its namespace",
  async (docker, host) => {
    await docker.connect({ published, driverOptions: { "weft.publish": "true" } });
    const { bindings } = onlySandbox(host).info();
    assert.deepEqual(
      bindings.map(({ hostAddress }) => hostAddress),
      ["0.0.0.0", "::"],
    );
  },
);

dockerTest("reports a Docker container whose endpoint is unknown to weft", async (docker, host) => {
  const problems = async () => (await host.engines.engines())[0]?.Problems;
  const { ids } = await docker.connect();
  host.engine.members.set("web", ids.EndpointID);
  const starting = {
    ...ids,
    EndpointID: "a".repeat(64),
    Interface: { Address: "", AddressIPv6: "", MacAddress: "" },
  };
  await host.engine.plugin("NetworkDriver.CreateEndpoint", starting);
  host.engine.members.set("starting", starting.EndpointID);
  assert.deepEqual(await problems(), []);
  host.engine.members.set("lost", "f".repeat(64));
  assert.deepEqual(await problems(), [
    "container lost lost network connectivity because weft has no record of it. Run docker restart lost",
  ]);
});

for (const trigger of ["a start event", "a restart"])
  dockerTest(`retries an inspect that fails after ${trigger}`, async (docker, host) => {
    const { engine } = host;
    const { ids } = await docker.connect();
    engine.members.set("broken", "b".repeat(64)).set("c1", ids.EndpointID);
    engine.containers.set("broken", {}).set("c1", {}); // invalid responses
    if (trigger === "a restart") await host.crash();
    else engine.emit("container", "start", "c1");
    await host.until(() => engine.requests.includes("GET /containers/c1/json") && host.logged.length > 0);
    engine.containers.set("c1", inspected("web"));
    await host.until(() => host.containers.sandboxNames().includes("web"), { wake: true });
  });
