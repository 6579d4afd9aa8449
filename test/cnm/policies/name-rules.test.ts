import assert from "node:assert/strict";
import { test } from "node:test";
import { nameRulesOf } from "../../../src/cnm/policies/name-rules.ts";
import { parseAddress } from "../../../src/core/index.ts";
import { webOn } from "../../e2e/services/vip-scene.ts";
import { docked, RecordScene } from "./record-scene.ts";

const egress = [{ to: [{ dns: "a.org" }] }];

test("the host forwards only to nameservers that would accept the container's queries", () => {
  const scene = new RecordScene();
  const vips = [parseAddress("10.1.0.200")];
  scene.tables.services.set({ ...webOn(scene.network("app")), vips, open: [] });
  scene.network("other");
  scene.network("inner", { internal: true });
  scene.container("server", { app: "10.1.0.53", other: "10.2.0.53" });
  scene.close("app", { egress, ingress: [{ from: [{ cidr: "10.1.0.2" }], ports: ["53/udp"] }] });
  scene.close("inner", { egress });
  const asked = (on: Record<string, string>, ...dns: string[]) => {
    const sandbox = scene.container(`box${scene.tables.sandboxes.size}`, on, { dns: dns.map(parseAddress) });
    return nameRulesOf(scene.context, sandbox, scene.policiesOf).servers?.map(({ address }) => address);
  };
  assert.deepEqual(
    [
      asked({ app: "10.1.0.2" }, "10.1.0.53", "10.1.0.200", "10.2.0.53", "192.0.2.53"),
      asked({ app: "10.1.0.3" }, "10.1.0.53"),
      asked({ app: "10.1.0.4" }, "192.0.2.53", "127.0.0.1"),
      asked({ inner: "10.3.0.2" }, "192.0.2.53"),
    ],
    [["10.1.0.53", "192.0.2.53"], undefined, undefined, undefined],
  );
});

test("an unrestricted internal network does not enable DNS forwarding, but an allowed Docker --dns server does", () => {
  const scene = new RecordScene();
  scene.network("app");
  scene.network("inner", { internal: true });
  scene.close("app", { egress: [{ to: [{ cidr: "192.0.2.53" }] }] });
  const machines = [parseAddress("192.0.2.53")];
  const sandboxes = [
    scene.container("own", { app: "10.1.0.2", inner: "10.2.0.2" }, { machines }),
    scene.container("docked", { app: "10.1.0.3" }, { ...docked("169.254.64.2"), machines }),
  ];
  assert.deepEqual(
    sandboxes.map((sandbox) => nameRulesOf(scene.context, sandbox, scene.policiesOf).others),
    ["refuse", "forward"],
  );
});
