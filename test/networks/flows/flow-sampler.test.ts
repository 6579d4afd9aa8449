import assert from "node:assert/strict";
import { test } from "node:test";
import { listConnections, listRefusals } from "../../../src/cnm/policies/connections.ts";
import { hearLookup } from "../../../src/cnm/policies/lookups.ts";
import { parseAddress } from "../../../src/core/index.ts";
import { FlowSampler, type SamplerParts } from "../../../src/networks/flows/flow-sampler.ts";
import { RecordScene } from "../../cnm/policies/record-scene.ts";

/** Sets up a sampler where `web` is isolated and `db` is open. `look` returns new reports as text. */
function sampled(max?: number) {
  const scene = new RecordScene();
  const { context } = scene;
  scene.network("app");
  const web = scene.container("web", { app: "10.1.0.2" });
  scene.container("db", { app: "10.1.0.3" });
  scene.close("app", { select: { container: "web" } });
  const policies = {
    connections: () => listConnections(context, max),
    refusals: () => listRefusals(context),
    judge: () => scene.judge(),
  };
  const parts = { controller: { policies }, clock: context.clock, hostnameOf: () => "east" };
  const sampler = new FlowSampler(parts as unknown as SamplerParts, { isAlone: true }); // uses no other deps
  const look = async () =>
    (await sampler.look()).map((one) =>
      one.Type === "flow"
        ? `${Date.parse(one.Time)} ${one.From.Name} ${one.To.Name} ${one.Port ?? "-"}/${one.Protocol} ${one.Count} ${one.Reason}`.trim()
        : Object.values(one).join(" "),
    );
  return { scene, web, look };
}

test("omits connections blocked by policy and IGMP or MLD traffic", async () => {
  const { scene, look } = sampled();
  const flows = (
    [
      ["10.1.0.3", "10.1.0.1", 1],
      ["10.1.0.3", "203.0.113.1", 47],
      ["10.1.0.3", "224.0.0.22", 2],
      ["10.1.0.3", "ff02::16", 58],
      ["10.1.0.2", "10.1.0.3", 6],
    ] as const
  ).map(([client, server, protocol], id) => {
    const [source, destination] = [parseAddress(client), parseAddress(server)];
    return {
      id,
      status: 0,
      original: { protocol, source, destination },
      reply: { protocol, source: destination, destination: source },
    };
  });
  scene.facts.flows.set("host", flows);
  assert.deepEqual(await look(), ["0 db east -/icmp 1", "0 db 203.0.113.1 -/47 1"]);
});

test("reports new denials since the last sample, and notes if the traffic is now allowed", async () => {
  const { scene, web, look } = sampled();
  const count = (packets: number) => {
    scene.facts.elements.set("refused4", [
      { key: ["10.1.0.2", "10.1.0.3", "tcp", 80], packets, expiresInMs: 599_000 },
    ]);
    scene.facts.elements.set("lost4", [{ key: ["10.1.0.99"], packets }]);
  };
  await hearLookup(scene.context, { sandbox: web.id, name: "a.org", addresses: undefined, lost: 2 });
  scene.now = 5000;
  assert.deepEqual(await look(), ["0 web a.org -/dns 1 egress denied by app", "lost east web 2"]);
  count(3);
  assert.deepEqual(
    [await look(), await look()],
    [["4000 web db 80/tcp 3 egress denied by app", "lost east 10.1.0.99 3"], []],
  );
  count(1);
  scene.close("app", { select: { container: "nobody" } });
  assert.deepEqual(await look(), [
    "5000 web db 80/tcp 1 it was denied then, and is allowed now",
    "lost east 10.1.0.99 1",
  ]);
});

test("warns once when the host has more connections than the sampling limit", async () => {
  const { scene, look } = sampled(2);
  const tuple = { protocol: 1, source: parseAddress("203.0.113.1"), destination: parseAddress("192.0.2.1") };
  const flows = [1, 2, 3].map((id) => ({ id, status: 0, original: tuple, reply: tuple }));
  scene.facts.flows.set("host", flows.slice(1));
  assert.deepEqual(await look(), []);
  scene.facts.flows.set("host", flows);
  assert.deepEqual(await look(), ["missing east it has too many connections, so only 2 were read"]);
  assert.deepEqual(await look(), []);
});
