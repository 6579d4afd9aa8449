import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeMac, parseAddress } from "../../../../../src/core/index.ts";
import { localMembers, policyRecordOf } from "../../../../../src/network/cnm/plans/policies/members.ts";
import { planInputOf } from "../../../../../src/network/cnm/plans/policies/plan-input.ts";
import { binding, bridging, idOf, onGwBridge, RecordFixture } from "../../policies/record-fixture.ts";

/** Lists the bridges, endpoints and published ports that each network's policies apply to. */
function summarize({ context, tables }: RecordFixture, ...names: string[]) {
  const claims = new Set<string>();
  return names.map((name) => {
    const network = tables.findNetwork(name);
    const record = policyRecordOf(context, network) ?? assert.fail();
    const { bridges, endpoints, proxied } = planInputOf(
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

test("applies a network's policies to its containers' docker_gwbridge traffic", () => {
  const fixture = new RecordFixture();
  fixture.network("inner", { internal: true });
  for (const name of ["bare", "first", "second"]) fixture.network(name);
  for (const name of ["inner", "first", "second"]) fixture.setPolicy(name);
  const added = onGwBridge("169.254.64.2", binding("0.0.0.0", 1));
  fixture.container("lone", { inner: "10.1.0.3" }, onGwBridge("169.254.64.3", binding("0.0.0.0", 2)));
  fixture.container(
    "db",
    { inner: "10.1.0.2", bare: "10.2.0.2", first: "10.3.0.2", second: "10.4.0.2" },
    added,
  );
  fixture.container("heir", { first: "10.3.0.3" }, added);
  assert.deepEqual(summarize(fixture, "inner", "second", "first"), [
    ["br-inner", "lone-inner 10.1.0.3", "db-inner 10.1.0.2"],
    ["br-second", "db-second 10.4.0.2"],
    ["br-first", "docker_gwbridge", "db-first 10.3.0.2 169.254.64.2", "heir-first 10.3.0.3", "any4:1"],
  ]);
});

test("a published port is subject to the policies of the network it forwards to", () => {
  const fixture = new RecordFixture();
  for (const name of ["a", "b"]) fixture.setPolicy(fixture.network(name).name);
  fixture.container(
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
  fixture.tables.services.set({ ...service, balance: "client" });
  assert.deepEqual(summarize(fixture, "b", "a"), [
    ["br-b", "db-b 10.2.0.2"],
    ["br-a", "db-a 10.1.0.2", "192.0.2.1:1", "any6:2", "any4:3", "any6:3", "192.0.2.1:4"],
  ]);
});

test("a published port is checked for each target port that its tasks use", () => {
  const fixture = new RecordFixture();
  const network = fixture.network("app");
  fixture.setPolicy("app");
  const oldTargets = [1, 2].map((version) => ({ version, port: 80 + version }));
  const ports = [{ protocol: "tcp", hostPort: 8080, port: 83, oldTargets } as const];
  const service = { id: idOf("web"), network: network.id, name: "web", aliases: [], vips: [] };
  fixture.tables.services.set({ ...service, ports, open: ports, balance: "client" });
  fixture.remote("old", "app", "10.1.0.3", { backend: { service: service.id, weight: 1, version: 2 } });
  const record = policyRecordOf(fixture.context, network) ?? assert.fail();
  const [proxied] = planInputOf(fixture.context, network, bridging, record, [], new Set()).proxied;
  assert.deepEqual([proxied?.port.number, proxied?.oldPorts], [83, [82]]);
});

test("policy rules omit remote endpoints that cannot be identified as a distinct container", () => {
  const fixture = new RecordFixture();
  fixture.setPolicy(fixture.network("app").name);
  fixture.container("db", { app: "10.1.0.2" });
  fixture.remote("former", "app", "10.1.0.2");
  fixture.remote("far", "app", "10.1.0.3");
  fixture.remote("unknown", "app", "10.1.0.4", { labels: undefined });
  fixture.remote("node", "app", "10.1.0.5", { macAddress: nodeMac(2) });
  assert.deepEqual(summarize(fixture, "app"), [["br-app", "db-app 10.1.0.2", "far"]]);
});
