import assert from "node:assert/strict";
import { test } from "node:test";
import type { Attempt } from "../../../src/cnm/policies/judge.ts";
import { localMembers } from "../../../src/cnm/policies/members.ts";
import { parseAddress } from "../../../src/core/index.ts";
import { refusalSeconds } from "../../../src/policy/index.ts";
import { binding, docked, idOf, RecordScene } from "./record-scene.ts";

/** Evaluates a connection and returns `SERVER:PORT VERDICT`. */
function judged(scene: RecordScene, from: string, to: string, more: Partial<Attempt> = {}): string {
  const attempt = { client: parseAddress(from), server: parseAddress(to), protocol: 6, port: 80, ...more };
  const { server, port, verdict } = scene.judge().judge(attempt);
  return `${server.kind === "container" ? server.member.name : server.kind}:${port} ${verdict}`;
}

test("selectors match a container only by its address on the policy's network", () => {
  const scene = new RecordScene();
  for (const name of ["app", "other"]) scene.network(name);
  scene.container("db", { app: "10.1.0.2" }, docked("169.254.64.2"));
  scene.container("web", { app: "10.1.0.3" }, docked("169.254.64.3"));
  scene.container("stranger", { other: "10.2.0.2" });
  scene.container("both", { other: "10.2.0.4", app: "10.1.0.4" }, docked("169.254.64.4"));
  const verdicts = () => [
    ...["10.1.0.3", "169.254.64.3", "10.2.0.2"].map((from) => judged(scene, from, "169.254.64.2")),
  ];
  scene.close("app", { ingress: [{ from: [{}] }], egress: undefined });
  assert.deepEqual(verdicts(), ["db:80 allowed", "db:80 denied", "db:80 denied"]);
  assert.equal(judged(scene, "10.2.0.2", "169.254.64.4"), "both:80 denied");
  scene.close("app", {
    ingress: [{ from: [{ cidr: "0.0.0.0/0", except: ["10.1.0.0/24"] }] }],
    egress: undefined,
  });
  assert.deepEqual(verdicts(), ["db:80 denied", "db:80 denied", "db:80 allowed"]);
});

test("evaluates traffic to a published port against the target container's policy", () => {
  const scene = new RecordScene();
  scene.network("app");
  scene.network("inner", { internal: true });
  scene.container("db", { app: "10.1.0.2" }, { bindings: [binding("0.0.0.0", 1), binding("192.0.2.1", 2)] });
  scene.container("hidden", { inner: "10.2.0.2" }, { bindings: [binding("0.0.0.0", 3)] });
  scene.close("app");
  const call = (to: string, port: number, protocol = 6) =>
    judged(scene, "203.0.113.1", to, { port, protocol });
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
  assert.equal(judged(scene, "10.1.0.2", "10.1.0.1", { port: 1 }), "host:1 denied");
});

test("allows host traffic to local containers, but not forwarded packets with the host's address", () => {
  const scene = new RecordScene();
  scene.network("app");
  scene.container("db", { app: "10.1.0.2" });
  scene.remote("far", "app", "10.1.0.3");
  scene.close("app");
  assert.deepEqual(
    [
      judged(scene, "192.0.2.1", "10.1.0.2"),
      judged(scene, "192.0.2.1", "10.1.0.2", { isForwarded: true }),
      judged(scene, "192.0.2.1", "10.1.0.3"),
    ],
    ["db:80 allowed", "db:80 denied", "far:80 denied"],
  );
});

test("evaluates DNS lookups against egress rules, and remembers removed containers until their denials expire", () => {
  const scene = new RecordScene();
  const network = scene.network("app");
  const { id } = scene.container("db", { app: "10.1.0.2" });
  const lookUp = (sandbox = id) => scene.judge().judgeLookup(sandbox, "a.org")?.verdict;
  assert.deepEqual([lookUp(), lookUp(idOf("gone"))], ["allowed", undefined]);
  scene.close("app");
  assert.deepEqual([lookUp(), scene.judge().endOf(id)?.address], ["denied", "10.1.0.2"]);
  scene.context.policyState.departed = localMembers(scene.context, network.id).map((member) => ({
    network,
    member,
    left: 0,
  }));
  scene.tables.removeEndpoint(idOf("db-app"));
  assert.equal(judged(scene, "203.0.113.1", "10.1.0.2"), "db:80 denied");
  scene.now = refusalSeconds * 1000;
  assert.equal(judged(scene, "203.0.113.1", "10.1.0.2"), "external:80 allowed");
});
