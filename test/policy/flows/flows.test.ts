import assert from "node:assert/strict";
import { mock, test } from "node:test";
import type { FlowQuery, FlowReport } from "../../../src/api/index.ts";
import { KernelError } from "../../../src/linux/kernel/kernel-error.ts";
import { flowFilter } from "../../../src/policy/flows/flow-filter.ts";
import { sampleFlow } from "../../api/fake-service.ts";
import { dbPolicy, policyFixture } from "../policy-fixture.ts";

type Fixture = Awaited<ReturnType<typeof policyFixture>>;

function format(report: FlowReport): string {
  if (report.Type !== "flow") return Object.values(report).join(" ");
  const { Node, From, To, Port, Verdict, Count, Bytes = "-", Reason } = report;
  return `${Node}: ${From.Name} ${To.Name}:${Port} ${Verdict} ${Count} ${Bytes} ${Reason}`.trim();
}

/** Starts reading flows on a host. `taken` returns the reports received since its last call. */
function reader({ fixture }: Fixture, query: Partial<FlowQuery> = {}, on = 1) {
  const end = new AbortController();
  const lines: string[] = [];
  const read = async () => {
    for await (const report of fixture
      .host(on)
      .policies.flows({ follow: false, denied: false, signal: end.signal, ...query }))
      if (report.Type !== "complete") lines.push(format(report));
  };
  void read();
  return { end: () => end.abort(), taken: () => fixture.pass(3).then(() => lines.splice(0).sort()) };
}

test("a manager reports the whole cluster's flows, while a worker reports only its own", async () => {
  const world = await policyFixture();
  const { fixture, apply, flow, address } = world;
  await apply([
    dbPolicy,
    { name: "trial", network: "front", select: { container: "web" }, mode: "audit", egress: [] },
  ]);
  const shared = [flow(1, "api", "db", 5432), flow(2, "api", "db", 5432)];
  fixture
    .host(1)
    .facts.flows.set("host", [
      ...shared,
      flow(3, "web", "203.0.113.1", 443),
      flow(4, "192.0.2.1", "203.0.113.1", 22),
    ]);
  fixture.host(2).facts.flows.set("host", [...shared, flow(5, "db", "api", 80)]);
  fixture
    .host(1)
    .facts.elements.set("policy/refused4", [
      { key: [address("web"), address("db"), "tcp", 5432], packets: 3, expiresInMs: 600_000 },
    ]);
  fixture.host(1).facts.elements.set("policy/lost4", [{ key: [address("web")], packets: 9 }]);
  const [denied, audited, allowed] = [
    "host1: web db:5432 denied 3 - ingress denied by db",
    "host1: web 203.0.113.1:443 audited 1 - egress denied by trial",
    "host2: api db:5432 allowed 2 - ingress allowed by db, rule 1",
  ];
  assert.deepEqual(await reader(world).taken(), [audited, denied, allowed, "lost host1 web 9"]);
  assert.deepEqual(await reader(world, { denied: true, to: "db" }).taken(), [denied, "lost host1 web 9"]);
  assert.deepEqual(await reader(world, {}, 2).taken(), [allowed, "host2: db api:80 allowed 1 -"]);
});

test("enables bridge connection tracking only while a client is streaming flows", async () => {
  const world = await policyFixture();
  const { fixture, flow, sandboxes, during } = world;
  const { facts, kernel } = fixture.host(1);
  const isTracked = () => kernel.all().some(({ object }) => object.kind === "bridge-netfilter");
  assert.equal(isTracked(), false);
  const { taken, end } = reader(world, { follow: true });
  assert.deepEqual([await taken(), isTracked()], [[], true]);
  facts.flows.set("host", [flow(1, "web", "api", 80, { bytes: 100 })]);
  assert.deepEqual([await taken(), await taken()], [["host1: web api:80 allowed 1 100"], []]);
  await during(sandboxes.web.delete());
  facts.flows.set("host", [
    flow(1, "web", "api", 80, { bytes: 150 }),
    flow(2, "web", "api", 80, { bytes: 7 }),
  ]);
  assert.deepEqual(await taken(), ["host1: web api:80 allowed 1 7"]);
  const scan = Array.from({ length: 210 }, (_, at) => flow(10 + at, "203.0.113.1", "api", 1 + at));
  facts.flows.set("host", [...scan, flow(3, "api", "203.0.113.1", 80)]);
  assert.deepEqual(
    (await taken()).filter((line) => !line.includes(" api:")),
    ["host1: api 203.0.113.1:80 allowed 1 -", "lost host1 outside 10"],
  );
  end();
  await fixture.pass(3);
  assert.equal(isTracked(), false);
});

test("attributes a denied flow to the container that had the IP at the time", async () => {
  const world = await policyFixture();
  const { fixture, apply, address, sandboxes, during } = world;
  await apply([dbPolicy]);
  await fixture.pass(10);
  await during(sandboxes.web.delete());
  const { controller, facts } = fixture.host(1);
  await fixture.pass(2);
  await during(
    controller.createSandbox("heir", {
      endpoints: [{ network: controller.network("front"), ipv4Address: address("web") }],
    }),
  );
  facts.elements.set(
    "policy/refused4",
    [590_000, 600_000].map((expiresInMs, port) => ({
      key: [address("web"), address("db"), "tcp", port + 1],
      packets: 1,
      expiresInMs,
    })),
  );
  assert.deepEqual(
    (await reader(world).taken()).map((line) => line.split(" ", 3).join(" ")),
    ["host1: heir db:2", "host1: web db:1"],
  );
  assert.match(
    (await reader(world, { network: "front" }, 2).taken()).join(),
    /missing the other nodes only a manager/,
  );
  await during(controller.createNetwork("null", "nothing"));
  assert.match(
    (await reader(world, { network: "nothing" }).taken()).join(),
    /^missing host1 traffic on null networks bypasses/,
  );
  const following = reader(world, { follow: true, port: "9" });
  await following.taken();
  await fixture.host(2).kill();
  await fixture.pass(20);
  assert.match((await following.taken()).join(), /^missing host2 the node is \w+$/);
  for (const follow of [false, true])
    assert.match((await reader(world, { follow }).taken()).join(), /missing host2 (the )?node is /);
});

test("a flow ends when its client's node loses power, and the next owner of the address doesn't inherit it", async () => {
  const world = await policyFixture();
  const { fixture, apply, flow, address, during, sandboxes } = world;
  await apply([dbPolicy]);
  const { controller, facts } = fixture.host(1);
  facts.sysctls.set("net/netfilter/nf_conntrack_tcp_timeout_established", "432000");
  const { time } = fixture.cluster;
  const lastPacket = time.monotonic();
  const flows = async () => {
    const timeoutSeconds = 432_000 - Math.ceil((time.monotonic() - lastPacket) / 1000);
    facts.flows.set("host", [flow(1, "db", "api", 80, { tcpState: 3, status: 2, timeoutSeconds })]);
    return (await reader(world, { to: "api" }).taken()).filter((line) => !line.startsWith("missing"));
  };
  assert.deepEqual(await flows(), ["host1: db api:80 allowed 1 -"]);
  await fixture.host(2).powerOff();
  await fixture.pass(30);
  assert.deepEqual(await flows(), []);

  // `db` starts again with its address, but without its sockets.
  const restarted = fixture.host(2);
  const isGone = mock.method(restarted.facts, "netnsIdentity", (path) => {
    const isSandbox = path === sandboxes.db.key;
    if (isSandbox) throw new KernelError({ errno: 2, call: "open", object: path });
    return restarted.facts.namespaces.get(path) ?? path;
  });
  await during(restarted.start());
  isGone.mock.restore();
  await fixture.pass(10);
  assert.equal(controller.policies.evaluator().endOf(address("db"))?.member.silent, undefined);
  assert.deepEqual(await flows(), []);

  const other = fixture.host(2).controller;
  for (const sandbox of other.sandboxes()) await during(sandbox.delete());
  const endpoints = [{ network: other.network("front"), ipv4Address: address("db") }];
  await during(other.createSandbox("heir", { endpoints, labels: { given: {}, ofImage: {} } }));
  await fixture.pass(3);
  assert.equal(controller.policies.evaluator().endOf(address("db"))?.member.name, "heir");
  assert.deepEqual(await flows(), []);
});

test("filters flows by source, destination, port and network", () => {
  const passes = (query: Partial<FlowQuery>) => flowFilter({ denied: false, ...query })(sampleFlow);
  const [matching, nonMatching] = [
    [
      { from: "api" },
      { from: "api.1" },
      { to: "db" },
      { to: "10.0.0.3" },
      { from: "10.0.0.0/8" },
      { port: "5432" },
      { port: "5000-6000/tcp" },
      { network: "app" },
    ],
    [
      { from: "ap" },
      { from: "api.2" },
      { from: "db" },
      { to: "10.0.0.2" },
      { to: "::/0" },
      { port: "5431" },
      { port: "dns" },
      { port: "icmp" },
      { port: "5432/udp" },
      { network: "other" },
      { denied: true },
    ],
  ];
  assert.deepEqual([matching.filter((one) => !passes(one)), nonMatching.filter(passes)], [[], []]);
  const lookup = { Kind: "external", Name: "a.org", Address: "" } as const;
  assert.ok(flowFilter({ denied: false, network: "app" })({ ...sampleFlow, From: lookup }));
  assert.ok(
    flowFilter({ denied: false, network: "app", port: "5432" })({
      ...sampleFlow,
      To: lookup,
      Protocol: "udp",
    }),
  );
  assert.ok(!flowFilter({ denied: false, to: "0.0.0.0/0" })({ ...sampleFlow, To: lookup }));
  for (const query of [{ port: "http" }, { from: "10.0.0.0/33" }])
    assert.throws(() => passes(query), { code: "INVALID_OPTION" });
});
