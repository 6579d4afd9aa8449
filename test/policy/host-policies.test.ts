import assert from "node:assert/strict";
import { test } from "node:test";
import { StackSpec, type StackSpecInput } from "../../src/api/index.ts";
import { parseAddress } from "../../src/core/index.ts";
import type { Policy } from "../../src/network/policy-rules/index.ts";
import { policyTable } from "../../src/policy/index.ts";
import { HostServices } from "../../src/services/index.ts";
import { front } from "../cluster/simulation/service-fixture.ts";
import { unavailable } from "../linux/facts/fixed-facts.ts";
import { dbPolicy, policyFixture } from "./policy-fixture.ts";

const webIsDenied = { from: { labels: { role: "web" } }, port: 5432, expect: "deny" } as const;

test("applying a policy waits for enforcement on every reachable node", async () => {
  const { fixture, apply, closedOn, address, during } = await policyFixture();
  const [manager, worker] = [fixture.host(1), fixture.host(2)];
  assert.deepEqual((await apply([dbPolicy], { DryRun: true })).Changes, [{ Name: "db", Action: "created" }]);
  assert.deepEqual([closedOn(1), closedOn(2), manager.policies.policies({})], [[], [], []]);
  assert.deepEqual(await apply([dbPolicy]), {
    Changes: [{ Name: "db", Action: "created" }],
    FieldWarnings: [],
    Warnings: [],
    UnreachableNodes: [],
    DroppedFlows: [],
  });
  assert.deepEqual([closedOn(1), closedOn(2)], [[address("db")], [address("db")]]);
  assert.deepEqual(worker.policies.policy("db"), {
    Name: "db",
    Scope: "swarm",
    HasNetwork: true,
    Spec: dbPolicy,
  });
  await apply([{ ...dbPolicy, name: "trial", mode: "audit", ingress: [{}] }]);
  const { Groups, Ports, Warnings } = await during(manager.policies.matrix("front"));
  assert.deepEqual(
    [Groups.flatMap(({ Members }) => Members), Ports[0], Ports[3], Warnings],
    [
      ["api", "db", "web", "outside"],
      [["all"], ["5432"], ["all"], ["all"]],
      [["all"], [], ["all"], null],
      ["policy trial is in audit mode and is not included in the matrix"],
    ],
  );
  assert.deepEqual(
    manager.policies.policies({ name: ["trial"] }).map(({ Name }) => Name),
    ["trial"],
  );
  await assert.rejects(apply([dbPolicy], { on: 2 }), { code: "NOT_A_MANAGER" });
  assert.equal((await apply([dbPolicy])).Changes[0]?.Action, "unchanged");

  await worker.kill();
  await fixture.pass(20);
  const { UnreachableNodes } = await during(manager.policies.removePolicies(["db"]));
  assert.deepEqual([UnreachableNodes.map(({ Node }) => Node), closedOn(2)], [["host2"], [address("db")]]);
  await during(worker.start());
  await fixture.pass(5);
  assert.deepEqual(
    [closedOn(2), worker.failingJobs(), await during(worker.controller.drift())],
    [[], [], []],
  );
});

test("rejects a change that violates an allow/deny assertion declared in a policy", async () => {
  const { fixture, apply, during } = await policyFixture();
  const { policies } = fixture.host(1);
  const closed: Policy = { name: "closed", network: "front", select: {}, ingress: [] };
  const guard: Policy = {
    ...closed,
    name: "guard",
    select: { container: "api" },
    tests: [{ ...webIsDenied, to: { container: "db" } }],
  };
  await apply([closed, guard]);
  const open = { ...dbPolicy, ingress: [{}], tests: [webIsDenied] };
  const failure = "tests.0: test failed: web would be able to reach db on port 5432";
  await assert.rejects(apply([open]), {
    code: "POLICY_REJECTED",
    details: {
      problems: [`policy guard: ${failure}`, `policy db: ${failure}`],
      parts: ["policy guard: tests.0", "policy db: tests.0"],
    },
  });
  await assert.rejects(during(policies.removePolicies(["closed"])), { message: `policy guard: ${failure}` });
  await assert.rejects(apply([dbPolicy, dbPolicy]), /policy db: name: duplicate policy name/);
  await assert.rejects(
    apply([dbPolicy, { ...closed, network: "none-such" }]),
    /policy closed: network: network none-such not found/,
  );
  await assert.rejects(during(policies.removePolicies(["guard", "db"])), { code: "POLICY_NOT_FOUND" });
  assert.deepEqual(
    policies.policies({}).map(({ Name }) => Name),
    ["closed", "guard"],
  );
  await during(policies.removePolicies(["closed", "guard"]));
});

test("warns when a protected container is still reachable through another network", async () => {
  const { fixture, apply, during, sandboxes } = await policyFixture();
  const worker = fixture.host(2);
  await during(sandboxes.db.connect(await during(worker.controller.createNetwork("bridge", "side"))));
  const preview = await apply([{ ...dbPolicy, ingress: [{ from: [{ service: "nobody" }] }] }], {
    DryRun: true,
  });
  assert.deepEqual(preview.FieldWarnings, [
    {
      Policy: "db",
      Path: "ingress.0.from.0",
      Message: "no container on network front currently matches { service: nobody }",
    },
  ]);
  assert.deepEqual(preview.Warnings, [
    "on host2, db is also on network side, where its ingress is unrestricted: apply a policy to that network too",
  ]);
  await during(worker.controller.createNetwork("null", "nothing"));
  await assert.rejects(
    apply([{ ...dbPolicy, network: "nothing" }], { on: 2 }),
    /network: traffic on null networks bypasses the host firewall/,
  );
  worker.facts.sysctls.delete("net/bridge/bridge-nf-call-iptables");
  await assert.rejects(
    apply([dbPolicy]),
    /policy db: network: on host2, the br_netfilter kernel module, .* is not loaded.*modprobe/,
  );
  await during(sandboxes.db.delete());
  assert.match(
    (await apply([dbPolicy])).Warnings.join(),
    /containers on that node cannot join network front/,
  );
  await assert.rejects(
    during(
      worker.controller.createSandbox("late", {
        endpoints: [{ network: worker.controller.network("front") }],
      }),
    ),
    { code: "FEATURE_MISSING" },
  );
});

test("keeps a host-local policy after the policy's network is deleted", async () => {
  const { fixture, apply, during, run, closedOn, address } = await policyFixture();
  const worker = fixture.host(2);
  const side = await during(worker.controller.createNetwork("bridge", "side"));
  await apply([dbPolicy]);
  await assert.rejects(
    apply([{ ...dbPolicy, network: "side" }], { on: 2 }),
    /the cluster already has a policy with this name/,
  );
  await apply([{ name: "own", network: "side", select: {}, ingress: [] }], { on: 2 });
  await during(side.delete());
  assert.equal(worker.policies.policy("own").HasNetwork, false);
  await during(worker.node.leave({ force: true }));
  await during(worker.controller.createNetwork("bridge", "side"));
  await run(2, "box", "side");
  assert.deepEqual(
    [
      closedOn(2),
      worker.policies.policies({}).map(({ Name }) => Name),
      worker.controller.policies.list("global"),
    ],
    [[address("box")], ["own"], []],
  );
});

test("rejects a cluster-wide policy with the same name as a host-local policy for another network", async () => {
  const { fixture, apply, during, run } = await policyFixture();
  const { controller, node, policies } = fixture.host(1);
  const side = await during(controller.createNetwork("bridge", "side"));
  const own = { ...dbPolicy, network: "side" };
  await assert.rejects(apply([own, dbPolicy]), /duplicate policy name/);
  await apply([own]);
  await assert.rejects(apply([dbPolicy]), /this host already has a policy with this name/);
  await during(side.delete());
  await during(node.networks.create({ ...front, name: "side" }));
  assert.match(
    controller.policies.gaps()[0]?.text ?? "",
    /^policy db belongs to a previous network named side/,
  );
  await assert.rejects(
    run(1, "box", "side"),
    /cannot enforce the policies on network side: policy db belongs/,
  );
  await during(controller.createNetwork("bridge", "home"));
  await apply([{ ...own, name: "home", network: "home" }]);
  await apply([own]);
  assert.deepEqual(
    [policies.policies({}).map(({ Scope }) => Scope), controller.policies.gaps()],
    [["swarm", "local"], []],
  );
});

test("a deny-all policy still allows routing mesh traffic to a service's published port", async () => {
  const { fixture, apply } = await policyFixture();
  await fixture.serve("shop", { Replicas: 2, Ports: [{ Published: 8080, Target: 80, Protocol: "udp" }] });
  await apply([{ name: "all", network: "front", select: {}, ingress: [] }]);
  const { kernel, controller } = fixture.host(2);
  const keysOf = (set: string) =>
    kernel
      .all()
      .flatMap(({ object }) =>
        object.kind === "nft-element" && object.set === `policy/${set}`
          ? [[object.element.key].flat().map(String)]
          : [],
      );
  const [[[node = ""] = []], [[task = "", ...port] = []]] = [keysOf("nodes4"), keysOf("meshed4")];
  const verdict = (port: number) =>
    controller.policies
      .evaluator()
      .evaluate({ client: parseAddress(node), server: parseAddress(task), protocol: 17, port }).verdict;
  assert.deepEqual([port, verdict(80), verdict(81)], [["udp", "80"], "allowed", "denied"]);
});

test("a dry run lists the open connections that a new policy would block", async () => {
  const { fixture, apply, flow } = await policyFixture();
  await apply([{ ...dbPolicy, ingress: [{ ports: [5432, 80] }] }]);
  const flows = [
    flow(1, "web", "db", 5432),
    flow(2, "web", "db", 5432),
    flow(3, "api", "db", 5432),
    flow(4, "web", "db", 80, { tcpState: 7, status: 2 }),
    flow(5, "web", "db", 81),
  ];
  for (const number of [1, 2]) fixture.host(number).facts.flows.set("host", flows);
  const { DroppedFlows } = await apply([dbPolicy], { DryRun: true });
  assert.deepEqual(
    DroppedFlows.map(({ From, To, Port, Count, Node, Reason }) => [
      From.Name,
      To.Name,
      Port,
      Count,
      Node,
      Reason,
    ]),
    [["web", "db", 5432, 2, "host2", "ingress denied by db"]],
  );
});

test("enforces a stack's policies before the stack's first task starts", async () => {
  const { fixture, during, closedOn } = await policyFixture();
  const { node, policies } = fixture.host(1);
  const services = new HostServices(
    node,
    fixture.manager.clock,
    async () => "",
    policies,
    async () => undefined,
  );
  const service = (Name: string, role: string) => ({
    Name,
    Container: { Labels: { role }, Command: { Args: ["serve"] }, Networks: [{ Network: "shop_back" }] },
  });
  const own = {
    ...dbPolicy,
    name: "shop_db",
    network: "shop_back",
    tests: [{ from: { service: "shop_api" }, port: 5432, expect: "allow" as const }],
  };
  const deploy = async (more: Partial<StackSpecInput>) => {
    const stack = {
      Networks: [{ Name: "shop_back" }],
      Services: [service("shop_db", "db"), service("shop_api", "api")],
      ...more,
    };
    const changes = await during(services.deployStack("shop", StackSpec.parse(stack)));
    return changes
      .filter(({ Kind }) => Kind === "policy")
      .map(({ Name, Action, FieldWarnings = [], Warnings = [] }) =>
        [Name, Action, ...FieldWarnings.map(({ Path }) => Path), ...Warnings].join(" "),
      );
  };
  await assert.rejects(
    deploy({ Policies: [{ ...own, ingress: [] }] }),
    /shop_api would not be able to reach shop_db/,
  );
  await assert.rejects(
    deploy({ Policies: [{ ...own, network: "other" }] }),
    /network other not found in the cluster/,
  );
  assert.deepEqual(await services.services({}), []);
  assert.deepEqual(await deploy({ Policies: [own] }), ["shop_db created"]);
  const typo = { ...own, ingress: [...(own.ingress ?? []), { from: [{ service: "nobody" }] }] };
  assert.deepEqual(await deploy({ Policies: [typo] }), ["shop_db updated ingress.1.from.0"]);
  assert.deepEqual(await deploy({ Policies: [own] }), ["shop_db updated"]);
  await fixture.pass(3);
  assert.equal(new Set([...closedOn(1), ...closedOn(2)]).size, 1);
  await assert.rejects(
    deploy({ Services: [service("shop_db", "db"), service("shop_api", "web")], Policies: [own] }),
    /would not be able to reach/,
  );
  await assert.rejects(
    during(services.deployStack("other", StackSpec.parse({ Services: [], Policies: [own] }))),
    /is not part of stack other/,
  );
  const guard = {
    name: "guard",
    network: "shop_back",
    select: { container: "nobody" },
    ingress: [],
    tests: [{ to: { service: "shop_db" }, port: 1, expect: "deny" as const }],
  };
  await during(policies.applyPolicies({ Policies: [guard], DryRun: false }));
  await assert.rejects(
    during(services.removeStack("shop", new AbortController().signal)),
    /policy guard: tests.0/,
  );
  await during(policies.removePolicies(["guard"]));
  assert.match((await deploy({})).join(), /shop_db unchanged/);
  await fixture.pass(10); // pruning waits for unfinished rollouts
  const tasksAtRemoval: number[] = [];
  const unwatch = policyTable.watch(node.manager.store, () =>
    tasksAtRemoval.push(fixture.tasks().flat().length),
  );
  assert.deepEqual(await deploy({ Prune: true, Services: [service("shop_api", "api")] }), [
    "shop_db removed",
  ]);
  unwatch();
  assert.deepEqual([tasksAtRemoval, await deploy({ Policies: [own] })], [[1], ["shop_db created"]]);
  await during(services.removeStack("shop", new AbortController().signal));
  assert.deepEqual(policies.policies({}), []);
});

test("rejects a cluster policy if any node can't load the rules, even one without containers", async () => {
  const { fixture, apply, during, sandboxes } = await policyFixture();
  await during(sandboxes.db.delete());
  fixture.host(2).facts.missing.set("nftables policy", unavailable("nftables policy"));
  await assert.rejects(apply([dbPolicy]), /on host2, the kernel cannot load .* Get nftables policy$/);
  assert.deepEqual(fixture.host(1).policies.policies({}), []);
});

test("a mesh node that can't load an existing policy reports it and refuses containers", async () => {
  const { fixture, during, run, sandboxes } = await policyFixture();
  const { facts, controller, kernel } = fixture.host(2);
  await during(sandboxes.db.delete());
  await fixture.serve("shop", { Replicas: 0, Ports: [{ Published: 8080, Target: 80 }] });
  facts.missing.set("nftables policy", unavailable("nftables policy"));
  await during(controller.policies.set({ scope: "global", policies: [dbPolicy] }));
  assert.ok(
    !kernel
      .all()
      .some(({ object }) => object.kind === "nft-table" && object.definition.table === "weft-policy"),
  );
  assert.deepEqual(
    controller.policies.gaps().map(({ level, reason }) => [level, reason]),
    [["problem", "kernel-unsupported"]],
  );
  await assert.rejects(run(2, "late"), { code: "FEATURE_MISSING" });
});
