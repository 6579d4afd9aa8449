import assert from "node:assert/strict";
import { test } from "node:test";
import { publishedPorts } from "../../../src/cli/options/service-options.ts";
import { parseAddress, parseInterfaceAddress } from "../../../src/core/index.ts";
import { meshProxyTarget, meshServicesAt } from "../../../src/diagnostics/trace/node/trace-deps.ts";
import type { Sender } from "../../../src/diagnostics/trace/protocol/rpcs.ts";
import { addressForProxy } from "../../../src/network/load-balancer/index.ts";
import { Services } from "../../../src/services/manager/services.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";

function serve(fixture: ServiceFixture, name: string, ...ports: readonly string[]): Promise<void> {
  return fixture.serve(name, {
    Ports: ports.flatMap(publishedPorts),
    Health: { Args: ["true"], Interval: 1 },
  });
}

/** Returns a host's nftables load-balancer keys, as "address protocol port". */
function entries(fixture: ServiceFixture, number: number): readonly string[] {
  const objects = fixture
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

function warnings(fixture: ServiceFixture): readonly string[] {
  return Services.of(fixture.manager)
    .status()
    .flatMap(({ closedPorts }) => closedPorts)
    .map(({ Message }) => Message);
}

function setAddress(fixture: ServiceFixture, number: number, link: string, address: string): void {
  fixture.host(number).facts.addresses.set(link, [parseInterfaceAddress(address)]);
}

test("a port published on a named interface follows that interface's IP addresses on each node", async () => {
  const fixture = await ServiceFixture.create(2);
  const [one, two] = [fixture.host(1).address, fixture.host(2).address];
  await serve(fixture, "web", "eth0:80:80", `${two}:81:80/udp`, "wg0:82:80");
  assert.deepEqual(entries(fixture, 1), [`${one} tcp 80`]);
  assert.deepEqual(entries(fixture, 2), [`${two} tcp 80`, `${two} udp 81`]);
  assert.deepEqual(warnings(fixture), [
    "a published port is unavailable because no node has an address matching wg0",
  ]);

  setAddress(fixture, 1, "wg0", "fd00::1/64");
  setAddress(fixture, 1, "eth0", "192.0.2.99/24");
  await fixture.pass(10);
  // The network is IPv4-only, so the userland proxy serves the IPv6 address.
  assert.deepEqual(entries(fixture, 1), [
    `${addressForProxy(parseAddress("fd00::1"))} tcp 82`,
    "192.0.2.99 tcp 80",
  ]);
  assert.deepEqual(warnings(fixture), []);

  const sender = (port: number) => ({ protocol: "tcp", port }) as Sender; // the other fields are not read
  const traced = (address: string, port: number) => [
    meshServicesAt(fixture.host(1), sender(port), [parseAddress(address)]).length,
    meshProxyTarget(fixture.host(1), sender(port), parseAddress(address)),
  ];
  const forProxy = addressForProxy(parseAddress("fd00::1"));
  assert.deepEqual(traced("fd00::1", 82), [1, forProxy]);
  assert.deepEqual(traced(forProxy, 82), [1, forProxy]);
  assert.deepEqual(traced(two, 80), [1, undefined]);
  assert.deepEqual(traced("127.0.0.1", 80), [0, undefined]);
});

test("the first service to bind a port wins when two interfaces share an IP address", async () => {
  const fixture = await ServiceFixture.create(1);
  const { address, controller } = fixture.host(1);
  await serve(fixture, "late", "wg0:80:80");
  await serve(fixture, "first", "eth0:80:81", "eth1:80:81");
  for (const link of ["wg0", "eth1"]) setAddress(fixture, 1, link, `${address}/32`);
  await fixture.pass(10);
  const owners = () => controller.services().flatMap(({ name, open }) => open.map(() => name));
  assert.deepEqual(owners(), ["first"]);
  assert.match(
    warnings(fixture).join(),
    /^a published port is not fully available on node host1: port [^,]* is already in use by service first\. [^,]*$/,
  );
  await fixture.cluster.during(Services.of(fixture.manager).remove("first"));
  await fixture.pass(10);
  assert.deepEqual([owners(), warnings(fixture)], [["late"], []]);
});

test("binds a host-mode port only to the address of the interface named in host-ip", async () => {
  const fixture = await ServiceFixture.create(1);
  const { address, controller } = fixture.host(1);
  await serve(fixture, "web", "published=80,target=80,mode=host,host-ip=eth0");
  await serve(fixture, "vpn", "published=81,target=80,mode=host,host-ip=wg0");
  const bindings = controller.sandboxes().flatMap((sandbox) => sandbox.info().ports);
  assert.deepEqual(
    bindings.map(({ hostAddress }) => hostAddress),
    [address],
  );
  const messages = Services.of(fixture.manager)
    .tasks()
    .map(({ status }) => status.message);
  assert.match(messages.join(), /cannot publish port 81\/tcp: the node has no address that matches wg0/);
});
