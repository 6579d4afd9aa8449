import assert from "node:assert/strict";
import { test } from "node:test";
import { newId } from "../../../../src/core/index.ts";
import {
  hostNetns,
  identityOf,
  type KernelObject,
  type LinkSpec,
} from "../../../../src/linux/kernel/index.ts";
import type { Wanted } from "../../../../src/linux/reconciler/index.ts";
import type { EndpointRecord } from "../../../../src/network/cnm/index.ts";
import { handoverPlan } from "../../../../src/network/cnm/plans/handover-plan.ts";
import { seededRandom } from "../deterministic.ts";

const id = newId(seededRandom("handover"));
const link = (netns: string, name: string, spec: LinkSpec): KernelObject => ({
  kind: "link",
  netns,
  name,
  spec,
});

/** For each driver, a function that builds its link, and the links that Docker should take over. */
const drivers: Readonly<
  Record<string, readonly [(netns: string, name: string) => KernelObject, readonly string[]]>
> = {
  bridge: [
    (netns, name) => link(hostNetns, "veth1", { type: "veth", peer: { netns, name } }),
    ["link host veth1 handed over"],
  ],
  macvlan: [
    (netns, name) => link(netns, name, { type: "macvlan", parent: "br0", mode: "bridge" }),
    [`link host weft${id.slice(0, 11)} handed over`],
  ],
  plugin: [(netns, name) => link(netns, name, { type: "moved", from: "theirs" }), []],
};

for (const [driver, [linkAt, handedOver]] of Object.entries(drivers))
  test(`announces a ${driver} endpoint's addresses only after Docker moves its interface into the container`, () => {
    const planAt = (netns: string, name: string): Wanted[] => [
      { object: link(hostNetns, "br0", { type: "bridge" }) },
      { object: { kind: "up", netns: hostNetns, link: "br0" } },
      { object: linkAt(netns, name) },
      {
        object: { kind: "up", netns, link: name },
        effects: [{ effect: "announce", netns, link: name, addresses: [] }],
      },
    ];
    const planFor = (ifname: string) => {
      const join = {
        sandbox: id,
        ifname,
        order: 1,
        priority: 0,
        result: { gateways: [], staticRoutes: [], disableGatewayService: false },
      };
      const endpoint: EndpointRecord = {
        id,
        network: id,
        name: "web",
        state: "connected",
        addresses: [],
        aliases: [],
        options: {},
        join,
      };
      return handoverPlan(endpoint, "box", planAt).map(({ object, effects = [] }) => {
        assert.ok(object.kind !== "resource");
        const marks = [
          ...("handedOver" in object ? ["handed over"] : []),
          ...effects.map((one) => `${one.effect} in ${"netns" in one ? one.netns : "the host"}`),
        ];
        return [identityOf(object), ...marks].join(" ");
      });
    };
    const onHost = ["link host br0", "up host br0", ...handedOver];
    assert.deepEqual([planFor(""), planFor("eth0")], [onHost, [...onHost, "link box eth0 announce in box"]]);
  });
