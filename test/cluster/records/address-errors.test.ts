import assert from "node:assert/strict";
import { test } from "node:test";
import {
  addressInUse,
  addressReservedError,
  addressStillInUse,
  assertAssignable,
  isAssignable,
  missingAddresses,
  subnetWith,
} from "../../../src/cluster/records/address-errors.ts";
import { ClusterNetwork } from "../../../src/cluster/records/records.ts";
import { newId, parseAddress, parsePrefix, shortId, systemRandom } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";

const subnetOf = (text: string, more = {}) => ({
  family: text.includes(":") ? (6 as const) : (4 as const),
  subnet: parsePrefix(text),
  range: parsePrefix(text),
  reserved: {},
  ...more,
});

const lan = subnetOf("10.0.0.0/24", { gateway: "10.0.0.1", reserved: { printer: "10.0.0.9" } });
const network = ClusterNetwork.parse({
  id: newId(systemRandom),
  name: "app",
  driver: "overlay",
  internal: false,
  subnets: [lan, subnetOf("fd00::/64")],
  options: {},
  labels: {},
  created: 0,
  recalls: 0,
});

test("all addresses in a subnet are assignable except the reserved ones", () => {
  const cases = [
    [lan, ["10.0.0.2", "10.0.0.254"], ["10.0.0.0", "10.0.0.1", "10.0.0.9", "10.0.0.255", "10.0.1.2"]],
    [subnetOf("10.0.0.0/30"), ["10.0.0.1"], ["10.0.0.0", "10.0.0.3"]],
    [subnetOf("10.0.0.0/31"), ["10.0.0.0", "10.0.0.1"], []],
    [subnetOf("fd00::/126"), ["fd00::1", "fd00::3"], ["fd00::"]],
    [subnetOf("fd00::/127"), ["fd00::", "fd00::1"], []],
  ] as const;
  for (const [subnet, allowed, refused] of cases) {
    const found = [...allowed, ...refused].filter((one) => isAssignable(subnet, parseAddress(one)));
    assert.deepEqual(found, allowed, subnet.subnet);
  }
  assertAssignable(network, lan, parseAddress("10.0.0.2"));
  assert.throws(() => assertAssignable(network, lan, parseAddress("10.0.0.1")), {
    message: "address 10.0.0.1 cannot be assigned to containers on network app",
  });
});

test("rejects an address outside the network and lists the valid subnets", () => {
  assert.equal(subnetWith(network, parseAddress("fd00::5")).subnet, "fd00::/64");
  assert.throws(() => subnetWith(network, parseAddress("10.1.0.1")), {
    message: "address 10.1.0.1 is outside network app. Choose an address in 10.0.0.0/24 or fd00::/64",
  });
});

test("address conflict errors say who is using the address", () => {
  const [address, owner] = [parseAddress("10.0.0.5"), newId(systemRandom)];
  const cases = [
    [addressInUse(new MemoryStore(), network, address, owner, () => "service web").error, "by service web"],
    [addressInUse(new MemoryStore(), network, address, owner).error, `weft inspect ${shortId(owner)}`],
    [addressReservedError(address, owner, () => "service web"), "is reserved for service web"],
    [addressStillInUse(network, address).error, "is still in use by a container"],
  ] as const;
  for (const [error, text] of cases) assert.ok(error.message.includes(text), error.message);
});

test("a shortage names the full subnet, or the address that the IPAM plugin did not lease", () => {
  const withPlugin = { ...network, ipam: { driver: "acme", options: {} } };
  assert.equal(
    missingAddresses(withPlugin, lan.subnet, [], 2).error.message,
    "subnet 10.0.0.0/24 of network app has no free addresses",
  );
  assert.equal(
    missingAddresses(withPlugin, lan.subnet, [parseAddress("10.0.0.5")], 0).error.message,
    "plugin acme did not allocate address 10.0.0.5 on network app",
  );
});
