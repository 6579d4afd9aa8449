import assert from "node:assert/strict";
import { Attach, type AttachInput, containerLabel } from "../../src/api/index.ts";
import { request } from "../containers/container-fixture.ts";
import { type EngineFixture, engineTest } from "./engine-fixture.ts";

const Container = "ad42";

function attach(
  { engines }: EngineFixture,
  Network: string,
  ifname: string,
  overrides: Partial<AttachInput> = {},
) {
  const Endpoint = { Network, DriverOpts: { "com.docker.network.endpoint.ifname": ifname } };
  return engines.createAttachment(
    Attach.parse({ Container, Name: "web", Netns: "/run/netns/cni-1", Endpoint, ...overrides }),
  );
}

/** Lists each container's name followed by its networks. */
const listed = ({ containers }: EngineFixture) =>
  [...containers.registry.all()].map(({ name, networks }) =>
    [name, ...networks.map(({ Network }) => Network)].join(" "),
  );

engineTest("keeps one sandbox per container from first attach to last detach", async (fixture) => {
  await fixture.createNetwork("app");
  await fixture.createNetwork("back");
  const [first, second] = await Promise.all([
    attach(fixture, "app", "eth0"),
    attach(fixture, "back", "eth1"),
  ]);
  assert.deepEqual([first.Interface, second.Interface, listed(fixture)], ["eth0", "eth1", ["web app back"]]);
  for (const [Interface, left] of [
    ["eth2", ["web app back"]],
    ["eth0", ["web back"]],
    ["eth0", ["web back"]],
    ["eth1", []],
    ["eth1", []],
  ] as const) {
    await fixture.engines.removeAttachment({ Container, Interface });
    assert.deepEqual(listed(fixture), left, Interface);
  }
});

engineTest("a container in a new namespace gets a new sandbox", async (fixture) => {
  await fixture.createNetwork("app");
  await attach(fixture, "app", "eth0");
  await attach(fixture, "app", "eth0", { Netns: "/run/netns/cni-2" });
  assert.deepEqual(
    [...fixture.containers.registry.all()].map(({ config }) => config.Netns),
    ["/run/netns/cni-2"],
  );
});

engineTest("rejects additional published ports when attaching a second network", async (fixture) => {
  for (const name of ["app", "back"]) await fixture.createNetwork(name);
  await attach(fixture, "app", "eth0", { Ports: ["8080:80/tcp"] });
  await assert.rejects(
    attach(fixture, "back", "eth1", { Ports: ["8080:80/tcp", "81:80/tcp"] }),
    /cannot publish port 81:80/,
  );
  await attach(fixture, "back", "eth1", { Ports: ["8080:80/tcp"] });
});

engineTest("a container cannot impersonate another with a label", async (fixture) => {
  await fixture.createNetwork("app");
  await fixture.containers.manager.createContainer(
    request({ Name: "own", Labels: { [containerLabel]: Container } }),
    { start: false },
  );
  await attach(fixture, "app", "eth0", { Labels: { [containerLabel]: "other", tier: "front" } });
  assert.deepEqual(fixture.containers.registry.find("web").config.Labels, {
    [containerLabel]: Container,
    tier: "front",
  });
  await fixture.engines.removeAttachment({ Container, Interface: "eth0" });
  assert.deepEqual(listed(fixture), ["own bridge"]);
});

engineTest("returns the host's search domains after weft's", async (fixture) => {
  fixture.facts.resolvConf = () => "search corp.test\n";
  await fixture.createNetwork("app");
  assert.deepEqual((await attach(fixture, "app", "eth0")).DnsSearch, ["weft-search.internal", "corp.test"]);
});
