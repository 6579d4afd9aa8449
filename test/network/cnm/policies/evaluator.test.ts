import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../../src/core/index.ts";
import { localMembers } from "../../../../src/network/cnm/plans/policies/members.ts";
import type { ConnectionTuple } from "../../../../src/network/cnm/policies/evaluator.ts";
import { denialSeconds } from "../../../../src/network/policy-rules/index.ts";
import { binding, idOf, onGwBridge, RecordFixture } from "./record-fixture.ts";

/** Evaluates a connection and returns `SERVER:PORT VERDICT`. */
function evaluate(
  fixture: RecordFixture,
  from: string,
  to: string,
  more: Partial<ConnectionTuple> = {},
): string {
  const attempt = { client: parseAddress(from), server: parseAddress(to), protocol: 6, port: 80, ...more };
  const { server, port, verdict } = fixture.judge().evaluate(attempt);
  return `${server.kind === "container" ? server.member.name : server.kind}:${port} ${verdict}`;
}

test("selectors match a container only by its address on the policy's network", () => {
  const fixture = new RecordFixture();
  for (const name of ["app", "other"]) fixture.network(name);
  fixture.container("db", { app: "10.1.0.2" }, onGwBridge("169.254.64.2"));
  fixture.container("web", { app: "10.1.0.3" }, onGwBridge("169.254.64.3"));
  fixture.container("outsider", { other: "10.2.0.2" });
  fixture.container("both", { other: "10.2.0.4", app: "10.1.0.4" }, onGwBridge("169.254.64.4"));
  const verdicts = () => [
    ...["10.1.0.3", "169.254.64.3", "10.2.0.2"].map((from) => evaluate(fixture, from, "169.254.64.2")),
  ];
  fixture.setPolicy("app", { ingress: [{ from: [{}] }], egress: undefined });
  assert.deepEqual(verdicts(), ["db:80 allowed", "db:80 denied", "db:80 denied"]);
  assert.equal(evaluate(fixture, "10.2.0.2", "169.254.64.4"), "both:80 denied");
  fixture.setPolicy("app", {
    ingress: [{ from: [{ cidr: "0.0.0.0/0", except: ["10.1.0.0/24"] }] }],
    egress: undefined,
  });
  assert.deepEqual(verdicts(), ["db:80 denied", "db:80 denied", "db:80 allowed"]);
});

test("evaluates traffic to a published port against the target container's policy", () => {
  const fixture = new RecordFixture();
  fixture.network("app");
  fixture.network("inner", { internal: true });
  fixture.container(
    "db",
    { app: "10.1.0.2" },
    { bindings: [binding("0.0.0.0", 1), binding("192.0.2.1", 2)] },
  );
  fixture.container("hidden", { inner: "10.2.0.2" }, { bindings: [binding("0.0.0.0", 3)] });
  fixture.setPolicy("app");
  const call = (to: string, port: number, protocol = 6) =>
    evaluate(fixture, "203.0.113.1", to, { port, protocol });
  assert.deepEqual(
    [
      call("10.1.0.1", 1),
      call("192.0.2.1", 2),
      call("10.1.0.1", 2),
      call("192.0.2.1", 1, 17),
      call("192.0.2.1", 3),
      call("203.0.113.2", 1),
    ],
    [
      "db:80 denied",
      "db:80 denied",
      "host:2 allowed",
      "host:1 allowed",
      "host:3 allowed",
      "external:1 allowed",
    ],
  );
  assert.equal(evaluate(fixture, "10.1.0.2", "10.1.0.1", { port: 1 }), "host:1 denied");
});

test("exempts traffic from policies only if it goes from the host itself to a local container", () => {
  const fixture = new RecordFixture();
  fixture.network("app");
  fixture.container("db", { app: "10.1.0.2" });
  fixture.remote("far", "app", "10.1.0.3");
  fixture.setPolicy("app");
  assert.deepEqual(
    [
      evaluate(fixture, "192.0.2.1", "10.1.0.2"),
      evaluate(fixture, "192.0.2.1", "10.1.0.2", { isForwarded: true }),
      evaluate(fixture, "192.0.2.1", "10.1.0.3"),
    ],
    ["db:80 allowed", "db:80 denied", "far:80 denied"],
  );
});

test("reports whether a policy allows a container's DNS lookup", () => {
  const fixture = new RecordFixture();
  const network = fixture.network("app");
  const { id } = fixture.container("db", { app: "10.1.0.2" });
  const lookUp = (sandbox = id) => fixture.judge().evaluateLookup(sandbox, "a.org")?.verdict;
  assert.deepEqual([lookUp(), lookUp(idOf("gone"))], ["allowed", undefined]);
  fixture.setPolicy("app");
  assert.deepEqual([lookUp(), fixture.judge().endOf(id)?.address], ["denied", "10.1.0.2"]);
  fixture.context.policyState.departed = localMembers(fixture.context, network.id).map((member) => ({
    network,
    member,
    left: 0,
  }));
  fixture.tables.endpoints.remove(idOf("db-app"));
  assert.equal(evaluate(fixture, "203.0.113.1", "10.1.0.2"), "db:80 denied");
  fixture.now = denialSeconds * 1000;
  assert.equal(evaluate(fixture, "203.0.113.1", "10.1.0.2"), "external:80 allowed");
});
