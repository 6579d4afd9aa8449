import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../src/api/index.ts";
import { parsePrefix } from "../../../src/core/index.ts";
import type { StackRequest } from "../../../src/services/manager/put-stack.ts";
import { ServiceWorld } from "./service-world.ts";

const network = (name: string, ...subnets: string[]) => ({
  ...{ name, ipv6: false, internal: false, options: {}, labels: {} },
  subnets: subnets.map((subnet) => ({ subnet })),
});
const service = (Name: string, Network: string, ...ports: number[]) =>
  ServiceSpec.parse({
    Name,
    Container: { Command: { Args: ["httpd"] }, Networks: [{ Network }] },
    Ports: ports.map((Published) => ({ Published, Target: Published })),
  });

test("a dry run and a deploy report every problem once, and change nothing", async () => {
  const world = new ServiceWorld();
  await world.addNode({ subnets: [parsePrefix("172.30.0.0/16")] });
  await world.services.create(service("old", "ingress", 80, 443));
  const stack: StackRequest = {
    name: "app",
    networks: [network("front", "172.30.1.0/24"), network("back")],
    services: [service("lost", "typo"), service("web", "front", 80, 443), service("fine", "back")],
    prune: false,
  };
  const before = [...world.store.range("")];

  const { changes, error = assert.fail() } = await world.services.plan(stack);
  assert.deepEqual(
    changes.map(({ Name }) => Name),
    ["back", "web", "fine"],
  );
  assert.deepEqual(error.details.parts, ["network front", "service lost", "service web", "service web"]);
  assert.match(error.message, /overlaps.*\n.*typo not found.*\n.*port 80\/tcp.*\n.*port 443\/tcp.*$/);
  await assert.rejects(world.services.deploy(stack), { code: "POOL_OVERLAP", details: error.details });
  assert.deepEqual([...world.store.range("")], before);
});
