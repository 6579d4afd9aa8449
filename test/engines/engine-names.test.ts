import assert from "node:assert/strict";
import { test } from "node:test";
import { Attach } from "../../src/api/index.ts";
import { composeProjectLabel } from "../../src/core/index.ts";
import { awaitsEngineNames } from "../../src/network/cnm/index.ts";
import { NameTable } from "../../src/network/dns/name-table.ts";
import { createView } from "../../src/network/dns/name-view.ts";
import { addresses, idOf } from "../network/dns/samples.ts";
import { dockerTest, sandboxKey } from "./docker/docker-fixture.ts";
import { type EngineFixture, engineTest } from "./engine-fixture.ts";

/** Returns a Compose container as an engine reports it. `ips` maps network names to addresses. */
function container(Id: string, ips: Readonly<Record<string, string>>) {
  const [project, service] = Id.split("-");
  const Labels = { [composeProjectLabel]: project };
  const Networks = Object.fromEntries(
    Object.entries(ips).map(([name, IPAddress]) => [name, { IPAddress, Aliases: [service] }]),
  );
  return {
    Id,
    Name: `/${Id}`,
    Labels,
    Config: { Image: "nginx", Tty: false, Labels },
    HostConfig: {},
    NetworkSettings: { SandboxKey: sandboxKey(Id), Networks },
  };
}

function report({ engine }: EngineFixture, others: readonly ReturnType<typeof container>[]): void {
  const all = [
    container("shop-web", { app: "10.66.0.2", own: "172.18.0.2", bridge: "172.17.0.2" }),
    container("blog-db", { app: "10.66.0.9" }),
    ...others,
  ];
  engine.listed = all;
  for (const one of all) engine.containers.set(one.Id, one);
}

const web = ({ controller }: EngineFixture) => controller.sandboxes()[0]?.info() ?? assert.fail();
const db = (host: EngineFixture) => web(host).engineNames?.find(({ name }) => name === "db")?.addresses;

for (const [title, others, expected] of [
  ["its own service on a weft network", [container("shop-db", { app: "10.66.0.3" })], ["10.66.0.3"]],
  [
    "all replicas on an engine network",
    [container("shop-db-1", { own: "172.18.0.3" }), container("shop-db-2", { own: "172.18.0.4" })],
    ["172.18.0.3", "172.18.0.4"],
  ],
  [
    "the address that worked without weft",
    [container("shop-db", { app: "10.66.0.3", own: "172.18.0.3" })],
    ["172.18.0.3"],
  ],
  ["no address for its stopped service", [container("shop-db", { own: "" })], []],
  ["another project on an engine network", [container("infra-db", { own: "172.18.0.7" })], ["172.18.0.7"]],
  [
    "weft's names to those on the default bridge",
    [container("infra-db", { bridge: "172.17.0.7" })],
    undefined,
  ],
] as const)
  dockerTest(`a Compose container prefers ${title}`, async (docker, host) => {
    await docker.connect({ key: "shop-web" });
    assert.ok(awaitsEngineNames(web(host)));
    report(host, others);
    host.engine.emit("container", "start", "shop-web");
    await host.until(() => !awaitsEngineNames(web(host)));
    assert.deepEqual(db(host), expected);
  });

dockerTest("polling Podman doesn't release the DNS queries of a Docker container", async (docker, host) => {
  await docker.connect({ key: "shop-web" });
  await host.engines.refreshLabels();
  assert.ok(awaitsEngineNames(web(host)));
});

engineTest("follows a Podman project once the API describes it", async (host) => {
  await host.engines.addEngine({ Name: "podman", Socket: host.socket });
  await host.createNetwork("app");
  await host.engines.createAttachment(
    Attach.parse({
      Container: "shop-web",
      Name: "web",
      Netns: "/run/netns/netns-1",
      Endpoint: { Network: "app" },
    }),
  );
  await host.until(() => !awaitsEngineNames(web(host)));
  report(host, [container("shop-db", { own: "172.18.0.3" })]);
  await host.engines.refreshLabels();
  assert.deepEqual(db(host), ["172.18.0.3"]);
  report(host, [container("shop-db", { own: "" })]);
  await host.engines.refreshPodmanNames();
  assert.deepEqual(db(host), []);
});

test("an engine's name shadows a service in both address families", () => {
  const table = new NameTable();
  table.publish(idOf(1), idOf(2), {
    names: ["db"],
    addresses: addresses("10.0.0.9", "fd00::9"),
    isService: true,
  });
  const view = createView(table, {
    networks: [{ id: idOf(1), name: "app" }],
    engineNames: [{ name: "DB", addresses: addresses("172.18.0.3") }],
  });
  assert.deepEqual(
    view.addresses("db", 4)?.map((bytes) => bytes.join(".")),
    ["172.18.0.3"],
  );
  assert.deepEqual(view.addresses("db", 6), []);
  assert.equal(view.addresses("db.app", 6)?.length, 1);
});
