import assert from "node:assert/strict";
import { test } from "node:test";
import {
  hostNetns,
  identityOf,
  type KernelObject,
  linkIdentity,
  netnsIdentityOf,
} from "../../src/kernel/index.ts";
import { Belief } from "../../src/reconciler/belief.ts";
import { identityOfPlanned, type PlannedObject } from "../../src/reconciler/index.ts";
import {
  address,
  adopted,
  bridge,
  element,
  held,
  netns,
  port,
  route,
  sandbox,
  table,
  up,
  veth,
} from "./objects.ts";

const beliefOf = (...objects: readonly PlannedObject[]) => {
  const belief = new Belief();
  for (const object of objects) belief.add(object);
  return belief;
};
const remaining = (belief: Belief) => [...belief.identities()];
const identities = (...objects: readonly PlannedObject[]) => objects.map(identityOfPlanned);

test("removing an object recursively removes its contents", () => {
  const belief = beliefOf(netns(), table(sandbox), element("a", sandbox), bridge(), table());
  belief.remove(netnsIdentityOf(sandbox));
  assert.deepEqual(remaining(belief), identities(bridge(), table()));
});

test("removing a veth pair removes the objects on its peer interface", () => {
  const far = linkIdentity(sandbox, "eth0");
  const belief = beliefOf(
    netns(),
    bridge(),
    veth(),
    port(),
    address("eth0", "10.0.0.2/24", sandbox),
    up("eth0", sandbox),
  );
  assert.equal(belief.providerOf(far), identityOf(veth()));
  assert.equal(belief.inside(identityOf(veth())).size, 3);
  belief.remove(identityOf(veth()));
  assert.equal(belief.providerOf(far), far);
  assert.deepEqual(remaining(belief), identities(netns(), bridge()));
});

test("removing the namespace of either end removes the veth pair", () => {
  const belief = beliefOf(netns(), veth(), up("veth0"));
  belief.remove(netnsIdentityOf(sandbox));
  assert.deepEqual(remaining(belief), []);
});

test("keeps a route that moved to another link when its old link is removed", () => {
  const first = veth("veth0", "eth0");
  const second = veth("veth1", "eth1");
  const belief = beliefOf(netns(), first, second, route("eth0", "10.0.0.1"));
  belief.add(route("eth1", "10.1.0.1"));
  belief.remove(identityOf(first));
  assert.deepEqual(remaining(belief), identities(netns(), second, route("eth1", "10.1.0.1")));
  belief.remove(identityOf(second));
  assert.deepEqual(remaining(belief), identities(netns()));
});

test("keeps a held object when its namespace is removed", () => {
  const socket = held("socket", { within: [netnsIdentityOf(sandbox)] });
  const belief = beliefOf(netns(), socket);
  belief.remove(netnsIdentityOf(sandbox));
  assert.deepEqual(remaining(belief), identities(socket));
  belief.replaceKernelObjects([bridge()]);
  assert.deepEqual(remaining(belief), identities(socket, bridge()));
  belief.remove(identityOfPlanned(socket));
  assert.deepEqual(remaining(belief), identities(bridge()));
});

test("removing an adopted link keeps the objects on it", () => {
  const own: KernelObject = address("eth9", "10.0.0.1/24");
  const belief = beliefOf(adopted("eth9"), own);
  belief.remove(linkIdentity(hostNetns, "eth9"));
  assert.deepEqual(remaining(belief), identities(own));
});
