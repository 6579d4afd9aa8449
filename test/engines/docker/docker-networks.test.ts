import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { type EngineFixture, engineTest } from "../engine-fixture.ts";
import { dockerTest } from "./docker-fixture.ts";

const NetworkID = "a".repeat(64);
const namesInDocker = ({ engine }: EngineFixture) =>
  [...engine.networks.values()].map(({ Name }) => Name).sort();
const problems = async ({ engines }: EngineFixture) =>
  (await engines.engines()).flatMap(({ Problems }) => Problems);

/** Replays the plugin calls of `docker network create` and returns the pool ID. Emits no event. */
async function createByDocker(
  { engine }: EngineFixture,
  Name: string,
  options: object = {},
): Promise<unknown> {
  const { PoolID } = await engine.plugin("IpamDriver.RequestPool", { Pool: "10.77.0.0/16" });
  const allocate = async (request: object) =>
    (await engine.plugin("IpamDriver.RequestAddress", { PoolID, ...request })).Address;
  const Gateway = await allocate({ Options: { RequestAddressType: "com.docker.network.gateway" } });
  const IPv4Data = [
    { Pool: "10.77.0.0/16", Gateway, AuxAddresses: { router: await allocate({ Address: "10.77.5.0" }) } },
  ];
  await engine.plugin("NetworkDriver.CreateNetwork", {
    NetworkID,
    IPv4Data,
    Options: { "com.docker.network.generic": options },
  });
  const Config = [{ Subnet: "10.77.0.0/16", IPRange: "10.77.5.0/24" }];
  engine.networks.set(NetworkID, { Name, Driver: "weft", Labels: { team: "a" }, IPAM: { Config } });
  return PoolID;
}

dockerTest(
  "maintains weft's networks and docker_gwbridge in Docker until the engine is removed",
  async (_docker, host) => {
    const { engine, engines } = host;
    assert.deepEqual(namesInDocker(host), ["app", "docker_gwbridge"]);
    const bridge = engine.networks.get(engine.idOf("docker_gwbridge"));
    assert.equal(bridge?.Options?.["com.docker.network.bridge.enable_icc"], "false");
    await host.createNetwork("only6", { EnableIPv4: false, EnableIPv6: true, Internal: true });
    await host.networks.removeNetwork("app");
    await host.until(() => namesInDocker(host).join() === "docker_gwbridge,only6", { wake: true });
    const { EnableIPv4, Internal } = engine.networks.get(engine.idOf("only6")) ?? {};
    assert.deepEqual([EnableIPv4, Internal], [false, true]);

    engine.networks.clear(); // a prune
    engine.emit("network", "destroy", NetworkID, { type: "bridge" });
    await host.until(() => namesInDocker(host).length === 2);
    assert.deepEqual((await engines.removeEngine("docker")).Changes, [
      "removed Docker network only6",
      "removed Docker network docker_gwbridge",
    ]);
    assert.deepEqual([namesInDocker(host), await engines.engines()], [[], []]);
  },
);

engineTest("keeps a docker_gwbridge that weft did not create", async (host) => {
  host.engine.networks.set(NetworkID, { Name: "docker_gwbridge", Driver: "bridge", IPAM: { Config: [] } });
  assert.deepEqual(await host.engines.addEngine({ Name: "docker", Socket: host.socket }), {
    Changes: [`connected to Docker 28.5.2 at ${host.socket}`, "weft networks are now available in Docker"],
    Warnings: [],
  });
  await host.engines.removeEngine("docker");
  assert.deepEqual(namesInDocker(host), ["docker_gwbridge"]);
});

dockerTest("rejects an unreachable engine and keeps the previous one", async (docker, host) => {
  await assert.rejects(
    host.engines.addEngine({ Name: "docker", Socket: "/nowhere" }),
    /cannot connect to Docker at \/nowhere/,
  );
  assert.deepEqual(await host.engines.engines(), [
    { Name: "docker", Socket: host.socket, Version: "28.5.2", Tested: true, Problems: [] },
  ]);
  await docker.connect();
});

dockerTest(
  "logs one error when Docker rejects a network, and keeps syncing the others",
  async (docker, host) => {
    host.engine.networks.set(NetworkID, { Name: "alike", Driver: "bridge", IPAM: { Config: [] } });
    await docker.createNetwork("alike");
    await docker.createNetwork("later");
    const message = "cannot create network alike in Docker: network with name alike already exists";
    assert.deepEqual([await problems(host), host.logged.length], [[message], 1]);
    await host.engines.docker?.sync(["app", "later"]);
    await assert.rejects(async () => host.engines.docker?.sync(["app", "alike"]), { message });
    host.engine.networks.delete(NetworkID);
    await host.engines.docker?.sync(["alike"]);
    assert.deepEqual(await problems(host), []);
  },
);

dockerTest("takes over a network name as soon as Swarm releases it", async (docker, host) => {
  host.engine.networks.set(NetworkID, { Name: "proxy", Driver: "overlay", IPAM: { Config: [] } });
  await docker.createNetwork("proxy");
  assert.match((await problems(host)).join(), /Swarm has a network with that name.*docker network rm proxy/);
  host.engine.networks.delete(NetworkID);
  host.engine.emit("network", "remove", NetworkID);
  await host.until(() => namesInDocker(host).includes("proxy"));
});

dockerTest("mirrors the creation and deletion of a Docker network in weft", async (_docker, host) => {
  const { engine, controller } = host;
  const PoolID = await createByDocker(host, "mine");
  const waiting = engine.plugin("IpamDriver.RequestAddress", { PoolID });
  await host.until(() => host.containers.clock.sleeps.includes(10));
  engine.emit("network", "create", NetworkID, { type: "weft" });
  let address: unknown;
  void waiting.then(({ Address }) => {
    address = Address;
  });
  await host.until(() => controller.networks().some(({ name }) => name === "mine"));
  await host.until(() => address !== undefined, { wake: true });
  const { labels, pools } = controller.network("mine").info();
  assert.deepEqual([address, labels, pools[0]?.gateway], ["10.77.5.1/16", { team: "a" }, "10.77.0.1/16"]);
  await host.engines.docker?.sync();
  assert.deepEqual([await problems(host), namesInDocker(host)], [[], ["app", "docker_gwbridge", "mine"]]);
  await engine.plugin("NetworkDriver.DeleteNetwork", { NetworkID });
  assert.throws(() => controller.network("mine"), { code: "NETWORK_NOT_FOUND" });
});

dockerTest(
  "reports an invalid Docker network at creation or when a container first uses it",
  async (_docker, host) => {
    await assert.rejects(createByDocker(host, "mine", { color: "red" }), /unknown option "color"/);
    const PoolID = await createByDocker(host, "no name");
    await host.engines.docker?.sync();
    const message = /cannot create a weft network for Docker network no name: invalid network name/;
    assert.match((await problems(host)).join(), message);
    await assert.rejects(host.engine.plugin("IpamDriver.RequestAddress", { PoolID }), message);
  },
);

dockerTest(
  "allocates subnets for Docker networks from the end of the default address pool",
  async (_docker, { engine }) => {
    const allocate = () => engine.plugin("IpamDriver.RequestPool", { Pool: "" });
    const [first, second] = await Promise.all([allocate(), allocate()]);
    assert.deepEqual([first.Pool, second.Pool].sort(), ["192.168.224.0/20", "192.168.240.0/20"]);
    await engine.plugin("IpamDriver.ReleasePool", first);
    assert.equal((await allocate()).Pool, first.Pool);
    const withoutIpv4 = engine.plugin("IpamDriver.RequestPool", {
      Pool: "",
      Options: { "weft.network": NetworkID },
    });
    await assert.rejects(withoutIpv4, /needs Docker 28/);
  },
);

dockerTest("reserves an address until Docker releases it or a minute passes", async (docker, host) => {
  const PoolID = await docker.poolId("app", 4);
  const allocate = async (Address = "") =>
    (await host.engine.plugin("IpamDriver.RequestAddress", { PoolID, Address })).Address;
  const inUse = () => Number(host.controller.network("app").status().pools[0]?.inUse);
  const before = inUse();
  // Docker requests a static address again if a crash interrupted its first attempt.
  assert.deepEqual(
    [await allocate(), await allocate(), await allocate("10.66.0.3")],
    ["10.66.0.2/24", "10.66.0.3/24", "10.66.0.3/24"],
  );
  await host.engine.plugin("IpamDriver.ReleaseAddress", { PoolID, Address: "10.66.0.2" });
  await docker.connect();
  await assert.rejects(allocate("10.66.0.2"), /belongs to container docker-a1/);
  await host.engine.plugin("IpamDriver.ReleaseAddress", { PoolID, Address: "10.66.0.2" });
  assert.equal(inUse(), before + 2);
  await host.until(() => inUse() === before + 1, { wake: true });
});

dockerTest("engine removal is all-or-nothing and keeps the networks in weft", async (_docker, host) => {
  await createByDocker(host, "mine");
  await host.engines.docker?.sync();
  host.engine.members.set("web", "e".repeat(64));
  await assert.rejects(host.engines.removeEngine("docker"), /Stop web first/);
  assert.ok(!host.engine.requests.some((request) => request.startsWith("DELETE")));
  host.engine.members.clear();
  await host.engines.removeEngine("docker");
  assert.deepEqual([namesInDocker(host), host.controller.network("mine").name], [[], "mine"]);
});

dockerTest("removes an engine that has been uninstalled", async (_docker, { engines }) => {
  rmSync(engines.dockerSocket);
  assert.match((await engines.removeEngine("docker")).Warnings.join(), /Docker is not running/);
  assert.deepEqual(await engines.engines(), []);
});

for (const isInUse of [false, true])
  dockerTest(
    `a network deleted in Docker while weft was down is ${isInUse ? "recreated if in use" : "removed"}`,
    async (_docker, host) => {
      await createByDocker(host, "mine");
      await host.engines.docker?.sync();
      if (isInUse) await host.controller.network("mine").createEndpoint("user");
      host.engine.networks.delete(NetworkID);
      await host.engines.docker?.sync();
      const inWeft = host.controller.networks().some(({ name }) => name === "mine");
      assert.deepEqual([inWeft, namesInDocker(host).includes("mine")], [isInUse, isInUse]);
    },
  );

dockerTest(
  "an abandoned network creation does not shadow a later one with the same subnet",
  async (_docker, host) => {
    const unfinished = { NetworkID: "0".repeat(64), IPv4Data: [{ Pool: "10.77.0.0/16" }], Options: {} };
    await host.engine.plugin("NetworkDriver.CreateNetwork", unfinished);
    await host.engine.plugin("NetworkDriver.CreateNetwork", { ...unfinished, NetworkID });
    host.engine.networks.set(NetworkID, { Name: "mine", Driver: "weft", IPAM: { Config: [] } });
    await host.engines.docker?.sync();
    const { PoolID } = await host.engine.plugin("IpamDriver.RequestPool", { Pool: "10.77.0.0/16" });
    assert.equal((await host.engine.plugin("IpamDriver.RequestAddress", { PoolID })).Address, "10.77.0.2/16");
  },
);

dockerTest("reconnects only stopped containers to a recreated network", async (docker, host) => {
  const on = (Id: string, State: string) => ({
    Id,
    State,
    NetworkSettings: { Networks: { back: { NetworkID } } },
  });
  const swarmTask = { ...on("task", "exited"), Labels: { "com.docker.swarm.task.id": "t1" } };
  host.engine.listed = [swarmTask, on("stopped", "exited"), on("running", "running")];
  for (const id of ["stopped", "running"])
    host.engine.containers.set(id, { NetworkSettings: { Networks: { back: { Aliases: [id] } } } });
  await docker.createNetwork("back");
  assert.deepEqual(host.engine.bodies, [{ Container: "stopped", EndpointConfig: { Aliases: ["stopped"] } }]);
});

dockerTest("does not sync config-only networks to Docker", async (_docker, host) => {
  await host.createNetwork("options", { ConfigOnly: true });
  await host.engines.docker?.sync();
  assert.deepEqual(
    [namesInDocker(host), (await host.engines.engines())[0]?.Problems],
    [["app", "docker_gwbridge"], []],
  );
});

for (const [uplink, expected] of [
  [1400, "1400"],
  [9000, "1500"],
  [undefined, "1500"],
] as const)
  engineTest(`creates docker_gwbridge with MTU ${expected} if the uplink's is ${uplink}`, async (host) => {
    host.controller.egressMtu = () => uplink;
    await host.engines.addEngine({ Name: "docker", Socket: host.socket });
    const bridge = host.engine.networks.get(host.engine.idOf("docker_gwbridge"));
    assert.equal(bridge?.Options?.["com.docker.network.driver.mtu"], expected);
  });

for (const [Subnet, isAdopted] of [
  ["10.77.0.0/16", true],
  ["10.78.0.0/16", false],
] as const)
  dockerTest(
    isAdopted
      ? "adopts the network that it created for Docker just before a crash"
      : "does not adopt a network with the same name but another subnet",
    async (_docker, host) => {
      await createByDocker(host, "mine");
      await host.createNetwork("mine", { IPAM: { Config: [{ Subnet }] } });
      await host.crash();
      await host.engines.docker?.sync();
      assert.equal((await problems(host)).length, isAdopted ? 0 : 1);
    },
  );

for (const isDuplicate of [false, true])
  dockerTest(
    `${isDuplicate ? "removes a duplicate" : "recognizes a"} network that Docker finished creating after weft crashed`,
    async (docker, host) => {
      const { networks } = host.engine;
      const id = host.engine.idOf("app");
      networks.set(NetworkID, networks.get(id) ?? assert.fail());
      if (!isDuplicate) networks.delete(id);
      await host.engines.docker?.sync();
      assert.deepEqual([await problems(host), namesInDocker(host)], [[], ["app", "docker_gwbridge"]]);
      await docker.connect();
    },
  );
