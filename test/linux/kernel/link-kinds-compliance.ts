import assert from "node:assert/strict";
import { test } from "node:test";
import { parseMac } from "../../../src/core/index.ts";
import {
  hostNetns,
  type IpvlanSpec,
  identityOf,
  type KernelObject,
  type LinkObject,
  type LinkSpec,
  type MacvlanSpec,
  type VlanSpec,
} from "../../../src/linux/kernel/index.ts";
import { address, bridge, up } from "./compliance-objects.ts";
import {
  all,
  create,
  type KernelHost,
  marked,
  type OnHost,
  outcomes,
  remove,
  states,
} from "./kernel-compliance.ts";

const link = (netns: string, name: string, spec: LinkSpec, more: Partial<LinkObject> = {}): LinkObject => ({
  kind: "link",
  netns,
  name,
  spec,
  ...more,
});
const onHost = (name: string, spec: LinkSpec, more: Partial<LinkObject> = {}) =>
  link(hostNetns, name, spec, more);
const adopted = (name: string) => onHost(name, { type: "adopted" });
const macvlan = (mode: MacvlanSpec["mode"], parent = "eth9"): MacvlanSpec => ({
  type: "macvlan",
  parent,
  mode,
});
const ipvlan = (mode: IpvlanSpec["mode"], flag: IpvlanSpec["flag"], parent = "eth9"): IpvlanSpec => ({
  type: "ipvlan",
  parent,
  mode,
  flag,
});
const vlan = (id: number, more: Partial<VlanSpec> = {}): VlanSpec => ({
  type: "vlan",
  parent: "eth9",
  id,
  protocol: "802.1Q",
  ...more,
});
const port = (name: string, master: string): KernelObject => ({
  kind: "port",
  netns: hostNetns,
  link: name,
  master,
  hairpin: false,
  isolated: false,
});

/** Creates two namespaces and brings up an unused host link, eth9. */
async function setUp(host: KernelHost) {
  const [box, second] = [`${host.netnsDir}/box`, `${host.netnsDir}/second`];
  host.addForeignLink("eth9");
  const base: readonly KernelObject[] = [
    { kind: "netns", netns: box },
    { kind: "netns", netns: second },
    adopted("eth9"),
    up(hostNetns, "eth9"),
  ];
  assert.deepEqual(await outcomes(host, ...base.map(create)), all(base, "done"));
  return { box, second, before: await marked(host) };
}

/** Checks the full lifecycle: create, read back, reject duplicate links, and delete cleanly. */
async function checkLifecycle(host: KernelHost, before: readonly string[], objects: readonly KernelObject[]) {
  assert.deepEqual(await outcomes(host, ...objects.map(create)), all(objects, "done"));
  assert.deepEqual(await states(host, objects), all(objects, "right"));
  assert.deepEqual(await marked(host), [...before, ...objects.map(identityOf)].sort());
  for (const object of objects)
    if (object.kind === "link")
      assert.deepEqual(await outcomes(host, create(object)), ["EEXIST"], object.name);
  const reversed = objects.toReversed();
  assert.deepEqual(await outcomes(host, ...reversed.map(remove)), all(reversed, "done"));
  assert.deepEqual(await marked(host), before);
  assert.deepEqual(
    await outcomes(host, ...reversed.map(remove)),
    all(reversed, "done"),
    "deletion is idempotent",
  );
}

function testsFor(name: string, host: OnHost) {
  return (title: string, work: (host: KernelHost) => Promise<void>) =>
    test(`${name}: ${title}`, () => host(work));
}

/** macvlan conformance tests for every `Kernel` implementation. */
export function macvlanCompliance(name: string, withHost: OnHost): void {
  const on = testsFor(name, withHost);

  on("macvlans are created in their namespaces, read back unchanged, and deleted", async (host) => {
    const { box, second, before } = await setUp(host);
    await checkLifecycle(host, before, [
      link(box, "eth0", macvlan("bridge"), { mtu: 1400, mac: parseMac("02:42:0a:00:00:02") }),
      link(second, "eth0", macvlan("private")),
      onHost("mv0", macvlan("vepa"), { alias: "for people" }),
      address(box, "eth0", "10.4.0.2/24"),
      address(box, "eth0", "fd04::2/64"),
      up(box, "eth0"),
    ]);
  });

  on("a macvlan's mode is changed in place, except for passthru", async (host) => {
    const { box } = await setUp(host);
    const before = link(box, "eth0", macvlan("bridge"));
    const after = link(box, "eth0", macvlan("private"));
    await host.kernel.apply([create(before)]);
    assert.deepEqual(await states(host, [after]), ["in-place"]);
    assert.deepEqual(await outcomes(host, { op: "change", object: after, previous: before }), ["done"]);
    const other = [macvlan("passthru"), macvlan("private", "none0")].map((spec) => link(box, "eth0", spec));
    assert.deepEqual(await states(host, [after, before, ...other]), [
      "right",
      "in-place",
      "recreate",
      "recreate",
    ]);
  });

  on("a passthru macvlan is exclusive, and a macvlan parent cannot be a bridge port", async (host) => {
    const { box, second } = await setUp(host);
    const [passthru, shared] = [
      link(box, "eth0", macvlan("passthru")),
      link(second, "eth0", macvlan("bridge")),
    ];
    const bridged = [bridge("br9"), port("eth9", "br9")];
    assert.deepEqual(await outcomes(host, create(passthru)), ["done"]);
    assert.deepEqual(await states(host, [passthru]), ["right"]);
    assert.deepEqual(await outcomes(host, create(shared)), ["EINVAL"]);
    assert.deepEqual(await outcomes(host, remove(passthru), create(shared)), ["done", "done"]);
    assert.deepEqual(await outcomes(host, create(passthru)), ["EINVAL"]);
    assert.deepEqual(await outcomes(host, ...bridged.map(create)), ["done", "EBUSY"]);
    assert.deepEqual(await outcomes(host, remove(shared), ...bridged.slice(1).map(create)), ["done", "done"]);
    assert.deepEqual(await outcomes(host, create(shared)), ["EBUSY"]);
    const orphan = link(second, "eth1", macvlan("bridge", "none0"));
    assert.deepEqual(await outcomes(host, create(orphan)), ["ENODEV"]);
    assert.deepEqual(await states(host, [passthru, shared, orphan]), all([1, 2, 3], "absent"));
  });

  on("links are deleted with their parent, in any namespace", async (host) => {
    const { box, second, before } = await setUp(host);
    const parent = bridge("par0");
    const children = [
      link(box, "eth0", macvlan("bridge", "par0")),
      link(second, "eth0", macvlan("bridge", "par0")),
      address(second, "eth0", "10.4.0.2/24"),
    ];
    assert.deepEqual(await outcomes(host, ...[parent, ...children].map(create)), all([0, 1, 2, 3], "done"));
    assert.deepEqual(await outcomes(host, remove(parent)), ["done"]);
    assert.deepEqual(await states(host, [parent, ...children]), all([0, 1, 2, 3], "absent"));
    assert.deepEqual(await marked(host), before);
  });
}

/** Dummy link, VLAN and ipvlan conformance tests for every `Kernel` implementation. */
export function linkKindsCompliance(name: string, withHost: OnHost): void {
  const on = testsFor(name, withHost);

  on("dummy links and VLANs are created, read back unchanged, and deleted", async (host) => {
    const { before } = await setUp(host);
    await checkLifecycle(host, before, [
      onHost("dm0", { type: "dummy" }, { mtu: 1400, mac: parseMac("02:00:00:00:00:09"), alias: "internal" }),
      onHost("eth9.10", vlan(10), { alias: "for people" }),
      onHost("eth9.20", vlan(20), { mtu: 1400 }),
      onHost("tagged", vlan(10, { protocol: "802.1ad" })),
      onHost("dm0.10", vlan(10, { parent: "dm0" })),
      up(hostNetns, "dm0"),
      up(hostNetns, "dm0.10"),
      up(hostNetns, "eth9.10"),
      address(hostNetns, "eth9.10", "10.4.0.1/24"),
    ]);
  });

  on("rejects a duplicate VLAN ID, and bringing a VLAN up while its parent is down", async (host) => {
    await setUp(host);
    const [first, again, orphan] = [
      onHost("eth9.10", vlan(10)),
      onHost("vlan10", vlan(10)),
      onHost("none0.10", vlan(10, { parent: "none0" })),
    ];
    assert.deepEqual(await outcomes(host, create(first)), ["done"]);
    assert.deepEqual(await outcomes(host, create(again)), ["EEXIST"]);
    assert.deepEqual(await outcomes(host, create(orphan)), ["ENODEV"]);
    const others = [vlan(11), vlan(10, { protocol: "802.1ad" })].map((spec) => onHost("eth9.10", spec));
    assert.deepEqual(await states(host, [first, again, ...others]), [
      "right",
      "absent",
      "recreate",
      "recreate",
    ]);
    const [down, tagged] = [onHost("dm1", { type: "dummy" }), onHost("dm1.5", vlan(5, { parent: "dm1" }))];
    assert.deepEqual(await outcomes(host, create(down), create(tagged)), ["done", "done"]);
    assert.deepEqual(await outcomes(host, create(up(hostNetns, "dm1.5"))), ["ENETDOWN"]);
  });

  on("ipvlans are created in their namespaces, read back unchanged, and deleted", async (host) => {
    const { box, second, before } = await setUp(host);
    for (const mode of ["l2", "l3", "l3s"] as const)
      for (const flag of ["bridge", "private", "vepa"] as const)
        await checkLifecycle(host, before, [
          link(box, "eth0", ipvlan(mode, flag), { mtu: 1400 }),
          link(second, "eth0", ipvlan(mode, flag)),
          address(box, "eth0", "10.4.0.2/24"),
          address(box, "eth0", "fd04::2/64"),
          up(box, "eth0"),
        ]);
  });

  on("all ipvlans on a parent share the most recently set mode and flag", async (host) => {
    const { box, second } = await setUp(host);
    const [first, later] = [
      link(box, "eth0", ipvlan("l2", "bridge")),
      link(second, "eth0", ipvlan("l3", "private")),
    ];
    const updated = link(box, "eth0", ipvlan("l3", "private"));
    assert.deepEqual(await outcomes(host, create(first), create(later)), ["done", "done"]);
    assert.deepEqual(await states(host, [first, updated, later]), ["in-place", "right", "right"]);
    assert.deepEqual(await outcomes(host, { op: "change", object: first, previous: updated }), ["done"]);
    assert.deepEqual(await states(host, [first, later]), ["right", "in-place"]);
    const elsewhere = link(box, "eth0", ipvlan("l2", "bridge", "none0"));
    assert.deepEqual(await states(host, [elsewhere]), ["recreate"]);
  });

  on("VLANs can share a parent with macvlans, ipvlans or a bridge", async (host) => {
    const { box, second } = await setUp(host);
    const [ipvlanLink, macvlanLink] = [
      link(box, "eth0", ipvlan("l2", "bridge")),
      link(second, "eth0", macvlan("bridge")),
    ];
    const tagged = onHost("eth9.10", vlan(10));
    const bridged = [bridge("br9"), port("eth9", "br9")];
    assert.deepEqual(await outcomes(host, create(ipvlanLink), create(tagged)), ["done", "done"]);
    assert.deepEqual(await outcomes(host, create(macvlanLink)), ["EBUSY"]);
    assert.deepEqual(await outcomes(host, ...bridged.map(create)), ["done", "EBUSY"]);
    assert.deepEqual(await outcomes(host, remove(ipvlanLink), create(macvlanLink)), ["done", "done"]);
    assert.deepEqual(await outcomes(host, create(ipvlanLink)), ["EBUSY"]);
    assert.deepEqual(await outcomes(host, remove(macvlanLink), create(port("eth9", "br9"))), [
      "done",
      "done",
    ]);
    assert.deepEqual(await outcomes(host, create(ipvlanLink)), ["EBUSY"]);
    assert.deepEqual(await states(host, [tagged]), ["right"]);
  });

  on("deleting a VLAN deletes its child links but not its siblings", async (host) => {
    const { box, second } = await setUp(host);
    const [parent, sub] = [onHost("dm0", { type: "dummy" }), onHost("dm0.10", vlan(10, { parent: "dm0" }))];
    const [above, beside] = [
      link(box, "eth0", ipvlan("l3", "bridge", "dm0.10")),
      link(second, "eth0", macvlan("bridge", "dm0")),
    ];
    const objects = [parent, sub, above, beside];
    assert.deepEqual(await outcomes(host, ...objects.map(create)), all(objects, "done"));
    assert.deepEqual(await outcomes(host, remove(sub)), ["done"]);
    assert.deepEqual(await states(host, objects), ["right", "absent", "absent", "right"]);
    assert.deepEqual(await outcomes(host, remove(parent)), ["done"]);
    assert.deepEqual(await states(host, objects), all(objects, "absent"));
  });
}
