import assert from "node:assert/strict";
import { test } from "node:test";
import { localMembers, policyRecordOf } from "../../../src/cnm/policies/members.ts";
import { sceneOf } from "../../../src/cnm/policies/scene.ts";
import { nodeMac, parseAddress } from "../../../src/core/index.ts";
import { binding, bridging, docked, idOf, RecordScene } from "./record-scene.ts";

/** Summarizes each network's policy inputs as strings. Claims are shared, as within one plan. */
function scenesOf({ context, tables }: RecordScene, ...names: string[]) {
  const claims = new Set<string>();
  return names.map((name) => {
    const network = tables.findNetwork(name);
    const record = policyRecordOf(context, network) ?? assert.fail();
    const { bridges, endpoints, proxied } = sceneOf(
      context,
      network,
      bridging,
      record,
      localMembers(context, network.id),
      claims,
    );
    return [
      ...bridges,
      ...endpoints.map(({ id, ports }) => [id, ...ports.flatMap(({ addresses }) => addresses)].join(" ")),
      ...proxied.map(
        ({ family, hostAddress = "any", hostPort }) =>
          `${hostAddress}${hostAddress === "any" ? family : ""}:${hostPort}`,
      ),
    ];
  });
}

test("assigns a docker_gwbridge port only to the container's first non-internal network with policies", () => {
  const scene = new RecordScene();
  scene.network("inner", { internal: true });
  for (const name of ["bare", "first", "second"]) scene.network(name);
  for (const name of ["inner", "first", "second"]) scene.close(name);
  const added = docked("169.254.64.2", binding("0.0.0.0", 1));
  scene.container("lone", { inner: "10.1.0.3" }, docked("169.254.64.3", binding("0.0.0.0", 2)));
  scene.container(
    "db",
    { inner: "10.1.0.2", bare: "10.2.0.2", first: "10.3.0.2", second: "10.4.0.2" },
    added,
  );
  scene.container("heir", { first: "10.3.0.3" }, added);
  assert.deepEqual(scenesOf(scene, "inner", "second", "first"), [
    ["br-inner", "lone-inner 10.1.0.3", "db-inner 10.1.0.2"],
    ["br-second", "db-second 10.4.0.2"],
    ["br-first", "docker_gwbridge", "db-first 10.3.0.2 169.254.64.2", "heir-first 10.3.0.3", "any4:1"],
  ]);
});

test("assigns published ports to the default-route network, and mesh ports to the service's network", () => {
  const scene = new RecordScene();
  for (const name of ["a", "b"]) scene.close(scene.network(name).name);
  scene.container(
    "db",
    { a: "10.1.0.2", b: "10.2.0.2" },
    { bindings: [binding("192.0.2.1", 1), binding("::", 2)] },
  );
  const ports = [{ protocol: "tcp", hostPort: 3, port: 80 } as const];
  const service = {
    id: idOf("web"),
    network: idOf("a"),
    name: "web",
    aliases: [],
    vips: [],
    ports,
    open: [
      ...ports,
      { protocol: "tcp", hostAddress: parseAddress("192.0.2.1"), hostPort: 4, port: 80 } as const,
    ],
  };
  scene.tables.services.set({ ...service, balance: "client" });
  assert.deepEqual(scenesOf(scene, "b", "a"), [
    ["br-b", "db-b 10.2.0.2"],
    ["br-a", "db-a 10.1.0.2", "192.0.2.1:1", "any6:2", "any4:3", "any6:3", "192.0.2.1:4"],
  ]);
});

test("includes remote endpoints with known labels, except node endpoints and duplicates of local addresses", () => {
  const scene = new RecordScene();
  scene.close(scene.network("app").name);
  scene.container("db", { app: "10.1.0.2" });
  scene.remote("former", "app", "10.1.0.2");
  scene.remote("far", "app", "10.1.0.3");
  scene.remote("unknown", "app", "10.1.0.4", { labels: undefined });
  scene.remote("node", "app", "10.1.0.5", { macAddress: nodeMac(2) });
  assert.deepEqual(scenesOf(scene, "app"), [["br-app", "db-app 10.1.0.2", "far"]]);
});
