import assert from "node:assert/strict";
import { suite } from "node:test";
import { NetworkConnect, NetworkCreate, type NetworkCreateInput } from "../../../src/api/index.ts";
import { HostNetworks } from "../../../src/containers/networking/host-networks.ts";
import { overlayOption } from "../../../src/network/drivers/index.ts";
import { overlayFacts } from "../../network/drivers/overlay/overlay-facts.ts";
import { type ContainerFixture, containerTest, withCommand } from "../container-fixture.ts";
import { noCluster } from "./no-cluster.ts";

const networksOf = ({ world, registry, manager, clock, events }: ContainerFixture) =>
  new HostNetworks({
    controller: world.controller,
    registry,
    manager,
    cluster: noCluster,
    clock,
    emit: ({ Action, Actor: { Name, Attributes } }) =>
      events.push(["network", Action, Name, Attributes?.container ?? ""].join(" ").trimEnd()),
  });

const create = (networks: HostNetworks, Name: string, fields: Partial<NetworkCreateInput> = {}) =>
  networks.createNetwork(NetworkCreate.parse({ Name, ...fields }));

suite("HostNetworks", () => {
  containerTest("requires an ID prefix of at least four characters to remove a network", async (fixture) => {
    const networks = networksOf(fixture);
    const { Id } = await create(networks, "front");
    const digits = Id.slice(0, 3);
    await assert.rejects(networks.removeNetwork(digits), {
      code: "NETWORK_NOT_FOUND",
      message: `network ${digits} not found. To remove network front by ID, use at least 4 characters of the ID`,
    });
    await networks.removeNetwork(Id.slice(0, 4));
    await create(networks, "b9");
    await networks.removeNetwork("b9");
  });

  containerTest("filters networks by type and rejects an invalid type", async (fixture) => {
    const networks = networksOf(fixture);
    await create(networks, "front");
    const named = (type: string) => networks.networks({ type: [type] }).map(({ Name }) => Name);
    assert.deepEqual(named("custom"), ["front"]);
    assert.deepEqual(named("builtin").toSorted(), ["bridge", "host", "none"]);
    assert.throws(() => named("built-in"), {
      code: "INVALID_OPTION",
      message: "invalid filter type=built-in: must be one of builtin, custom",
    });
  });

  containerTest(
    "filters networks by scope",
    async (fixture) => {
      const networks = networksOf(fixture);
      await create(networks, "near");
      const options = { [overlayOption.vni]: "70000" };
      await fixture.world.controller.createNetwork("overlay", "far", { options });
      const named = (scope: string) => networks.networks({ scope: [scope] }).map(({ Name }) => Name);
      assert.deepEqual(named("global"), ["far"]);
      assert.deepEqual(named("swarm"), ["far"]);
      assert.throws(() => named("cluster"), { code: "INVALID_OPTION" });
      assert.ok(named("local").includes("near"));
      assert.equal((await networks.network("far", { verbose: false })).Scope, "global");
    },
    { overlay: overlayFacts() },
  );

  containerTest("prune keeps networks excluded by a label! filter", async (fixture) => {
    const networks = networksOf(fixture);
    for (const label of ["keep", "test", "old"]) await create(networks, label, { Labels: { [label]: "" } });
    const filters = { "label!": ["keep", "test"] };
    assert.deepEqual(await networks.pruneNetworks(filters), { NetworksDeleted: ["old"] });
  });

  containerTest("disconnects a stopped container from a removed network", async (fixture) => {
    const networks = networksOf(fixture);
    await create(networks, "mary");
    const config = withCommand("web", { Networks: [{ Network: "mary" }] });
    await fixture.manager.createContainer(config, { start: false });
    await networks.removeNetwork("mary");
    const request = { Container: "web", Force: false };
    await assert.rejects(networks.disconnect("marry", request), { code: "NETWORK_NOT_FOUND" });
    await networks.disconnect("mary", request);
    assert.deepEqual(fixture.record("web").networks, []);
    assert.deepEqual(fixture.events.slice(-2), ["network destroy mary", "disconnect web mary"]);
  });

  containerTest("network inspect lists a container that is still starting", async (fixture) => {
    const networks = networksOf(fixture);
    const { commands, manager } = fixture;
    const create = commands.create.bind(commands);
    const names: string[] = [];
    commands.create = async (init) => {
      const { Containers } = await networks.network("bridge", { verbose: false });
      names.push(...Object.values(Containers).map(({ Name }) => Name));
      return create(init);
    };
    await manager.createContainer(withCommand("web"), { start: true });
    assert.deepEqual(names, ["web"]);
  });

  containerTest("events use the container name even if the client passed an ID", async (fixture) => {
    const networks = networksOf(fixture);
    await create(networks, "front");
    const { Id } = await fixture.manager.createContainer(withCommand("web"), { start: false });
    await networks.connect("front", NetworkConnect.parse({ Container: Id }));
    await networks.disconnect("front", { Container: Id.slice(0, 6), Force: false });
    const own = fixture.events.filter((event) => event.startsWith("network "));
    assert.deepEqual(own.slice(-2), ["network connect front web", "network disconnect front web"]);
  });
});
