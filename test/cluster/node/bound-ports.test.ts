import assert from "node:assert/strict";
import { test } from "node:test";
import { addressForProxy } from "../../../src/balancer/index.ts";
import { publishedPorts } from "../../../src/cli/options/service-options.ts";
import { parseAddress, parseInterfaceAddress } from "../../../src/core/index.ts";
import { meshProxyTarget, meshServicesAt } from "../../../src/explain/trace/node/trace-parts.ts";
import type { Sender } from "../../../src/explain/trace/questions.ts";
import { Services } from "../../../src/services/manager/services.ts";
import { ServiceScene } from "./service-scene.ts";

function serve(scene: ServiceScene, name: string, ...ports: readonly string[]): Promise<void> {
  return scene.serve(name, { Ports: ports.flatMap(publishedPorts), Health: { Args: ["true"], Interval: 1 } });
}

/** Returns a host's nftables load-balancer keys, as "address protocol port". */
function entries(scene: ServiceScene, number: number): readonly string[] {
  const objects = scene
    .host(number)
    .kernel.all()
    .map(({ object }) => object);
  return objects
    .flatMap((one) =>
      one.kind === "nft-element" && one.set === "services" && one.element.key.length > 1
        ? [...one.element.key].join(" ")
        : [],
    )
    .sort();
}

function warnings(scene: ServiceScene): readonly string[] {
  return Services.of(scene.manager)
    .status()
    .flatMap(({ closedPorts }) => closedPorts)
    .map(({ Message }) => Message);
}

function giveAddress(scene: ServiceScene, number: number, link: string, address: string): void {
  scene.host(number).facts.addresses.set(link, [parseInterfaceAddress(address)]);
}

test("each node publishes a port on its matching addresses and tracks address changes", async () => {
  const scene = await ServiceScene.create(2);
  const [one, two] = [scene.host(1).address, scene.host(2).address];
  await serve(scene, "web", "eth0:80:80", `${two}:81:80/udp`, "wg0:82:80");
  assert.deepEqual(entries(scene, 1), [`${one} tcp 80`]);
  assert.deepEqual(entries(scene, 2), [`${two} tcp 80`, `${two} udp 81`]);
  assert.deepEqual(warnings(scene), [
    "a port is open nowhere, because no node has an address that matches wg0",
  ]);

  giveAddress(scene, 1, "wg0", "fd00::1/64");
  giveAddress(scene, 1, "eth0", "192.0.2.99/24");
  await scene.pass(10);
  // The network is IPv4-only, so the userland proxy serves the IPv6 address.
  assert.deepEqual(entries(scene, 1), [
    `${addressForProxy(parseAddress("fd00::1"))} tcp 82`,
    "192.0.2.99 tcp 80",
  ]);
  assert.deepEqual(warnings(scene), []);

  const sender = (port: number) => ({ protocol: "tcp", port }) as Sender; // the other fields are not read
  const traced = (address: string, port: number) => [
    meshServicesAt(scene.host(1), sender(port), [parseAddress(address)]).length,
    meshProxyTarget(scene.host(1), sender(port), parseAddress(address)),
  ];
  const forProxy = addressForProxy(parseAddress("fd00::1"));
  assert.deepEqual(traced("fd00::1", 82), [1, forProxy]);
  assert.deepEqual(traced(forProxy, 82), [1, forProxy]);
  assert.deepEqual(traced(two, 80), [1, undefined]);
  assert.deepEqual(traced("127.0.0.1", 80), [0, undefined]);
});

test("when two interfaces share an address, the service that bound the port first keeps it", async () => {
  const scene = await ServiceScene.create(1);
  const { address, controller } = scene.host(1);
  await serve(scene, "late", "wg0:80:80");
  await serve(scene, "first", "eth0:80:81", "eth1:80:81");
  for (const link of ["wg0", "eth1"]) giveAddress(scene, 1, link, `${address}/32`);
  await scene.pass(10);
  const holders = () => controller.services().flatMap(({ name, open }) => open.map(() => name));
  assert.deepEqual(holders(), ["first"]);
  assert.match(
    warnings(scene).join(),
    /^a port is not fully open on node host1: service first has the port [^,]*$/,
  );
  await scene.cluster.during(Services.of(scene.manager).remove("first"));
  await scene.pass(10);
  assert.deepEqual([holders(), warnings(scene)], [["late"], []]);
});

test("binds a host-mode port to the matching node address, and fails the task if none matches", async () => {
  const scene = await ServiceScene.create(1);
  const { address, controller } = scene.host(1);
  await serve(scene, "web", "published=80,target=80,mode=host,host-ip=eth0");
  await serve(scene, "vpn", "published=81,target=80,mode=host,host-ip=wg0");
  const asked = controller.sandboxes().flatMap((sandbox) => sandbox.info().ports);
  assert.deepEqual(
    asked.map(({ hostAddress }) => hostAddress),
    [address],
  );
  const messages = Services.of(scene.manager)
    .tasks()
    .map(({ status }) => status.message);
  assert.match(messages.join(), /the node has no address that matches wg0, for port 81\/tcp/);
});
