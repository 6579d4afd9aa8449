import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import type { InboundTraceRequest, Trace } from "../../../../src/api/index.ts";
import { type ClusterFixture, clusterTests, outsideAddresses } from "../../../e2e/cluster/test-cluster.ts";
import { until } from "../../../e2e/until.ts";
import { repositoryDir } from "../../../support/fixture-file.ts";
import { needsKernel } from "../../../support/needs-kernel.ts";
import { type InboundCase, inboundCases, inboundSummary } from "../inbound-cases.ts";

needsKernel("vxlan", "nftables bridge");

const labTest = clusterTests();

/** Opens one connection or sends one datagram. Arguments: source, address, port, protocol. */
const connect = `
  const [localAddress, host, port, protocol] = process.argv.slice(1);
  const exit = () => process.exit();
  if (protocol === "udp") require("dgram").createSocket("udp4").bind(0, localAddress).send("hello", +port, host);
  else require("net").connect({ localAddress, host, port }, exit).on("error", exit);
  setTimeout(exit, 1500);`;

/** Sends node1 thousands of SYNs per second, from the gateway's own address. */
const flood = `
  const send = () => { const socket = require("net").connect(8080, "198.18.0.1"); setImmediate(() => socket.destroy()); };
  setInterval(() => Array.from({ length: 10 }, send), 1);
  setTimeout(console.log, 100);`;

async function setUp({ nodes: [node1], outside }: ClusterFixture): Promise<void> {
  await outside.exec("sh", "-c", "ip link set lo up; ip address add 203.0.113.7/32 dev lo");
  await node1.ok("network", "create", "-d", "overlay", "app");
  const httpd = ["--rootfs", "/var/lib/rootfs", "httpd", "-f"];
  const service = ["service", "create", "-q", "--network", "app", "--stop-grace-period", "0s"];
  await node1.ok(
    ...service,
    "--name",
    "front",
    "--constraint",
    "node.hostname==node2",
    "-p",
    "8080:80",
    ...httpd,
  );
  await node1.ok(...service, "--name", "idle", "--replicas", "0", "-p", "8081:80", ...httpd);
  const ports = ["9090:7777", "9090:7777/udp", "9091:81", "127.0.0.1:9092:7777", "9093:7777"];
  await (await node1.run("web", ...ports.flatMap((port) => ["-p", port]))).agent;
  await node1.ok("network", "create", "--ipv6", "dual");
  await (await node1.run("six", "--network", "dual", "-p", "9096:7777")).agent;
}

async function trace({ nodes, outside }: ClusterFixture, one: InboundCase): Promise<Trace> {
  const { from = "203.0.113.7", port, protocol = "tcp" } = one;
  const places = { node1: nodes[0], node2: nodes[1], outside };
  const place = places[one.on ?? "node1"];
  if (one.rule !== undefined) {
    const [hook, rule] = one.rule;
    await place.exec("nft", `table inet broken { chain c { type ${hook}; ${rule}; }; }`);
  }
  if (one.run !== undefined) await place.exec("sh", "-ec", one.run);
  const request: Partial<InboundTraceRequest> = {
    Protocol: protocol,
    WaitSeconds: one.waitSeconds ?? 60,
    Verbose: true,
  };
  const client = one.isAnonymous ? {} : { Client: from };
  const to = from.includes(":") ? nodes[0].ipv6 : nodes[0].ipv4;
  try {
    for await (const { Trace } of nodes[0].client.traceInbound({ ...request, ...client, Port: port })) {
      if (Trace !== undefined) return Trace;
      await outside.exec(process.execPath, "-e", connect, from, to, String(port), protocol);
    }
    return assert.fail("the trace has no result");
  } finally {
    await place.exec("sh", "-c", `nft delete table inet broken; ${one.undo ?? ""}\ntrue`);
  }
}

labTest("follows outside clients, stays bounded under a flood, and cleans up", async (fixture) => {
  await setUp(fixture);
  const recordings: string[] = [];
  for (const one of inboundCases) {
    const result = await trace(fixture, one);
    assert.match(inboundSummary(result), one.expected, `${one.name}: ${inboundSummary(result)}`);
    recordings.push(JSON.stringify({ name: one.name, evidence: result.Evidence }));
  }
  if (process.env.WEFT_RECORD_TRACES === "1")
    writeFileSync(
      join(repositoryDir(), "test/fixtures/inbound-traces.jsonl.gz"),
      gzipSync(recordings.join("\n")),
    );

  const flooder = fixture.outside.start(process.execPath, ["-e", flood], { stdio: "pipe" });
  await once(flooder.stdout ?? assert.fail(), "data");
  const banned =
    inboundCases.find(({ name }) => name === "a ban in front of the routing mesh") ?? assert.fail();
  assert.match(inboundSummary(await trace(fixture, banned)), banned.expected);
  const anyone = await trace(fixture, { name: "flood", port: 8080, isAnonymous: true, expected: /./ });
  assert.ok(anyone.Verdict.startsWith(`${outsideAddresses.ipv4} reached node1`), anyone.Verdict);
  assert.match(anyone.Verdict, /too busy|never acknowledged|completed the TCP handshake/);
  await fixture.outside.end();

  const hasTables = async () => (await fixture.nodes[1].exec("nft", "list", "tables")).includes("weft-trace");
  assert.match(
    await fixture.nodes[0].fails("trace", fixture.nodes[1].ipv4, "8080"),
    /belongs to a container or node/,
  );
  const canceled = new AbortController();
  const progress = fixture.nodes[0]
    .clientUntil(canceled.signal)
    .traceInbound({ Port: 8080, WaitSeconds: 600 });
  await progress.next();
  assert.ok(await hasTables());
  canceled.abort();
  await until("the trace's tables are gone", async () => !(await hasTables()));
});
