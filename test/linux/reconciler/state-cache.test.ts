import assert from "node:assert/strict";
import { test } from "node:test";
import {
  hostNetns,
  identityOf,
  type KernelObject,
  linkIdentity,
  netnsIdentityOf,
} from "../../../src/linux/kernel/index.ts";
import { identityOfPlanned, type PlannedObject } from "../../../src/linux/reconciler/index.ts";
import { StateCache } from "../../../src/linux/reconciler/state-cache.ts";
import {
  address,
  adopted,
  bridge,
  element,
  netns,
  port,
  resource,
  route,
  sandbox,
  table,
  up,
  veth,
} from "./objects.ts";

const cacheOf = (...objects: readonly PlannedObject[]) => {
  const cache = new StateCache();
  for (const object of objects) cache.add(object);
  return cache;
};
const remaining = (cache: StateCache) => [...cache.identities()];
const identities = (...objects: readonly PlannedObject[]) => objects.map(identityOfPlanned);

test("removing a namespace from the cache also removes everything inside it", () => {
  const cache = cacheOf(netns(), table(sandbox), element("a", sandbox), bridge(), table());
  cache.remove(netnsIdentityOf(sandbox));
  assert.deepEqual(remaining(cache), identities(bridge(), table()));
});

test("removing a veth from the cache also removes its peer's address and state", () => {
  const far = linkIdentity(sandbox, "eth0");
  const cache = cacheOf(
    netns(),
    bridge(),
    veth(),
    port(),
    address("eth0", "10.0.0.2/24", sandbox),
    up("eth0", sandbox),
  );
  assert.equal(cache.providerOf(far), identityOf(veth()));
  assert.equal(cache.descendants(identityOf(veth())).size, 3);
  cache.remove(identityOf(veth()));
  assert.equal(cache.providerOf(far), far);
  assert.deepEqual(remaining(cache), identities(netns(), bridge()));
});

test("removing the namespace of either end removes the veth pair", () => {
  const cache = cacheOf(netns(), veth(), up("veth0"));
  cache.remove(netnsIdentityOf(sandbox));
  assert.deepEqual(remaining(cache), []);
});

test("keeps a route that moved to another link when its old link is removed", () => {
  const first = veth("veth0", "eth0");
  const second = veth("veth1", "eth1");
  const cache = cacheOf(netns(), first, second, route("eth0", "10.0.0.1"));
  cache.add(route("eth1", "10.1.0.1"));
  cache.remove(identityOf(first));
  assert.deepEqual(remaining(cache), identities(netns(), second, route("eth1", "10.1.0.1")));
  cache.remove(identityOf(second));
  assert.deepEqual(remaining(cache), identities(netns()));
});

test("keeps an open socket in the cache when its namespace is removed", () => {
  const socket = resource("socket", { within: [netnsIdentityOf(sandbox)] });
  const cache = cacheOf(netns(), socket);
  cache.remove(netnsIdentityOf(sandbox));
  assert.deepEqual(remaining(cache), identities(socket));
  cache.replaceKernelObjects([bridge()]);
  assert.deepEqual(remaining(cache), identities(socket, bridge()));
  cache.remove(identityOfPlanned(socket));
  assert.deepEqual(remaining(cache), identities(bridge()));
});

test("keeps a host NIC's addresses cached after weft stops tracking the NIC", () => {
  const own: KernelObject = address("eth9", "10.0.0.1/24");
  const cache = cacheOf(adopted("eth9"), own);
  cache.remove(linkIdentity(hostNetns, "eth9"));
  assert.deepEqual(remaining(cache), identities(own));
});
