import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../src/api/index.ts";
import { publishedPorts } from "../../../src/cli/options/service-options.ts";
import { virtualTable } from "../../../src/services/model/records.ts";
import { worldOf } from "../manager/service-world.ts";

function specOf(Name: string, ...ports: readonly string[]): ServiceSpec {
  const Container = { Command: { Args: ["serve"] } };
  return ServiceSpec.parse({ Name, Container, Ports: ports.flatMap(publishedPorts) });
}

test("services can publish the same port only on non-overlapping host addresses", async () => {
  const { services } = await worldOf(1);
  await services.create(specOf("a", "127.0.0.1:80:80", "10.0.0.0/24:80:81", "eth0::80"));
  await services.create(specOf("b", "10.0.1.1:80:80"));
  for (const [ports, message] of [
    [["80:80"], /port 80\/tcp is already in use by service \w on /],
    [["10.0.0.7:80:80"], /port 10.0.0.7:80\/tcp is already in use by service a on 10.0.0.0\/24/],
    [["eth0:81:80", "81:80"], /duplicate published ports provided: eth0:81\/tcp and 81\/tcp may bind/],
  ] as const)
    await assert.rejects(services.create(specOf("c", ...ports)), message);
  const { spec } = await services.create(specOf("c", "80"));
  assert.equal(spec.Ports[0]?.Published, 30_001);
});

test("normalizes a port's host address and rejects an invalid one", async () => {
  const { services } = await worldOf(1);
  const create = (Name: string, HostAddress: string) => {
    const spec = specOf(Name, "80");
    return services.create({ ...spec, Ports: spec.Ports.map((port) => ({ ...port, HostAddress })) });
  };
  assert.equal((await create("a", "0::1")).spec.Ports[0]?.HostAddress, "::1");
  assert.equal((await create("b", "::")).spec.Ports[0]?.HostAddress, undefined);
  await assert.rejects(create("c", "10.0.0"), { code: "INVALID_PORT" });
});

test("sends a published port's host address to the nodes", async () => {
  const world = await worldOf(1);
  const { id } = await world.services.create(
    specOf("a", "eth0:80:80", "published=81,target=80,mode=host,host-ip=eth0"),
  );
  await world.run(1000);
  const [virtual] = virtualTable.list(world.store, id);
  const template = world.services.index.templatesOf(id)[0] ?? assert.fail();
  assert.deepEqual(virtual?.ports, [{ protocol: "tcp", hostPort: 80, port: 80, on: "eth0" }]);
  assert.equal(template.ports[0]?.HostAddress, "eth0");
});

test("does not schedule tasks with potentially conflicting host ports on the same node", async () => {
  const world = await worldOf(1);
  for (const [name, address] of Object.entries({ a: "eth0", b: "127.0.0.1", c: "10.0.0.1", d: "" })) {
    await world.services.create(specOf(name, `published=80,target=80,mode=host,host-ip=${address}`));
    await world.run(1000);
  }
  const placed = world.services.tasks().filter(({ node }) => node !== undefined);
  assert.deepEqual(placed.map(({ name }) => name[0]).sort(), ["a", "b"]);
});
