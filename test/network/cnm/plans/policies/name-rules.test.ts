import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../../../src/core/index.ts";
import { nameRulesOf } from "../../../../../src/network/cnm/plans/policies/name-rules.ts";
import { webOn } from "../../../../e2e/services/vip-fixture.ts";
import { onGwBridge, RecordFixture } from "../../policies/record-fixture.ts";

const egress = [{ to: [{ dns: "a.org" }] }];

test("forwards a container's DNS queries only to nameservers that the container is allowed to reach", () => {
  const fixture = new RecordFixture();
  const vips = [parseAddress("10.1.0.200")];
  fixture.tables.services.set({ ...webOn(fixture.network("app")), vips, open: [] });
  fixture.network("other");
  fixture.network("inner", { internal: true });
  fixture.container("server", { app: "10.1.0.53", other: "10.2.0.53" });
  fixture.setPolicy("app", { egress, ingress: [{ from: [{ cidr: "10.1.0.2" }], ports: ["53/udp"] }] });
  fixture.setPolicy("inner", { egress });
  const upstreams = (on: Record<string, string>, ...dns: string[]) => {
    const sandbox = fixture.container(`box${fixture.tables.sandboxes.size}`, on, {
      dns: dns.map(parseAddress),
    });
    return nameRulesOf(fixture.context, sandbox, fixture.policiesOf).servers?.map(({ address }) => address);
  };
  assert.deepEqual(
    [
      upstreams({ app: "10.1.0.2" }, "10.1.0.53", "10.1.0.200", "10.2.0.53", "192.0.2.53"),
      upstreams({ app: "10.1.0.3" }, "10.1.0.53"),
      upstreams({ app: "10.1.0.4" }, "192.0.2.53", "127.0.0.1"),
      upstreams({ inner: "10.3.0.2" }, "192.0.2.53"),
    ],
    [["10.1.0.53", "192.0.2.53"], undefined, undefined, undefined],
  );
});

test("forwards arbitrary DNS queries only if the policy allows egress to the container's nameserver", () => {
  const fixture = new RecordFixture();
  fixture.network("app");
  fixture.network("inner", { internal: true });
  fixture.setPolicy("app", { egress: [{ to: [{ cidr: "192.0.2.53" }] }] });
  const configuredHosts = [parseAddress("192.0.2.53")];
  const sandboxes = [
    fixture.container("own", { app: "10.1.0.2", inner: "10.2.0.2" }, { configuredHosts }),
    fixture.container("docked", { app: "10.1.0.3" }, { ...onGwBridge("169.254.64.2"), configuredHosts }),
  ];
  assert.deepEqual(
    sandboxes.map((sandbox) => nameRulesOf(fixture.context, sandbox, fixture.policiesOf).others),
    ["refuse", "forward"],
  );
});
