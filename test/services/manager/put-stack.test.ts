import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../src/api/index.ts";
import type { StackRequest } from "../../../src/services/manager/put-stack.ts";
import { ServiceWorld } from "./service-world.ts";

const net = { name: "net", ipv6: true, internal: false, subnets: [], options: {}, labels: {} };
const service = (Name: string, Published = 0, Network = "net") =>
  ServiceSpec.parse({
    Name,
    Sandbox: { Command: { Args: ["httpd"] }, Networks: [{ Network }] },
    Ports: [{ Published, Target: 80 }],
  });
const [a, b, c] = [service("a", 81), service("b", 82), service("c")];
const stack: StackRequest = { name: "app", networks: [net], services: [a, b, c], prune: false };

async function deployed() {
  const world = new ServiceWorld();
  await world.addNode();
  await world.put({}); // `web` and its network `ingress` are in no stack
  await world.services.deploy(stack);
  return { services: world.services, records: () => [...world.store.range("")] };
}

test("the same stack again changes no record, also after a forced update", async () => {
  const { services, records } = await deployed();
  await services.update("a", { ...services.find("a").spec, ForceUpdate: 1 }, 1);
  const before = records();
  assert.ok((await services.deploy(stack)).every(({ Action }) => Action === "unchanged"));
  assert.deepEqual(records(), before);
});

const changes: readonly (readonly [string, Partial<StackRequest>, done: string, left: string])[] = [
  ["a service that is left out stays", { services: [a] }, "", "a b c web"],
  [
    "a pruned service frees its port",
    { services: [a, c, service("d", 82)], prune: true },
    "b removed,d created",
    "a c d web",
  ],
  [
    "services swap their ports",
    { services: [service("a", 82), service("b", 81)] },
    "a updated,b updated",
    "a b c web",
  ],
  [
    "another stack prunes nothing",
    { name: "other", networks: [], services: [], prune: true },
    "",
    "a b c web",
  ],
];
for (const [name, change, done, left] of changes)
  test(name, async () => {
    const { services } = await deployed();
    const changed = (await services.deploy({ ...stack, ...change })).filter(
      ({ Action }) => Action !== "unchanged",
    );
    assert.equal(changed.map(({ Name, Action }) => `${Name} ${Action}`).join(), done);
    const names = services.all().map(({ spec }) => spec.Name);
    assert.equal(names.sort().join(" "), left);
  });

const refusals: readonly (readonly [Partial<StackRequest>, RegExp])[] = [
  [
    { networks: [{ ...net, name: "new" }], services: [service("d"), service("e", 0, "far")] },
    /service e: network far not found/,
  ],
  [{ services: [a, service("d", 81)] }, /service d: port 81\/tcp is already in use by service a/],
  [{ services: [service("web")] }, /service with name web already exists/],
  [{ services: [a, a] }, /names a service twice/],
  [{ networks: [{ ...net, name: "ingress" }] }, /network ingress: it exists, but is no part of stack app/],
  [{ networks: [{ ...net, internal: true }] }, /a network cannot change/],
  [{ networks: [{ ...net, subnets: [{ subnet: "10.9.0.0/24" }] }] }, /exists with other settings/],
  [{ name: "a b" }, /invalid stack name/],
];
for (const [change, message] of refusals)
  test(`a refused stack changes nothing: ${message.source}`, async () => {
    const { services, records } = await deployed();
    const before = records();
    await assert.rejects(services.deploy({ ...stack, prune: true, ...change }), message);
    assert.deepEqual(records(), before);
  });
