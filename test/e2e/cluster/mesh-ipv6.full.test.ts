import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { runWeft } from "../../cli/weft-program.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { until } from "../until.ts";
import { addDocker, addPodman, removeDocker, startPodmanApi } from "./engines.ts";
import { type ClusterFixture, clusterTests, outsideAddresses, type TestNode } from "./test-cluster.ts";
import { httpGet, settled, startLoad } from "./test-services.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests();
const rootfs = { "x-weft-rootfs": "/var/lib/rootfs" };
const client = `[${outsideAddresses.ipv6}]`;

/** A service on node2 that responds with the client's address. It also echoes lines on port 81. */
function server(listen: string, ports: readonly string[], source: object) {
  const page = `printf '#!/bin/sh\\nprintf "\\\\r\\\\n$$REMOTE_ADDR"' > /tmp/cgi-bin/me; chmod +x /tmp/cgi-bin/me`;
  return {
    ...source,
    command: [
      "sh",
      "-c",
      `mkdir -p /tmp/cgi-bin; ${page}; nc -ll -p 81 -e cat & exec httpd -f -p ${listen} -h /tmp`,
    ],
    ports,
    stop_grace_period: "0s",
    deploy: {
      placement: { constraints: ["node.hostname==node2"] },
      update_config: { order: "start-first", monitor: "0.2s" },
    },
  };
}

async function deploy(manager: TestNode, services: object): Promise<void> {
  const file = JSON.stringify({ services });
  const { status, stderr } = await runWeft(
    manager.socketPath,
    "stack deploy --resolve-image never -c - site".split(" "),
    file,
  );
  assert.equal(status, 0, stderr);
  assert.doesNotMatch(stderr, /warning|IPv6/i);
}

const urlsOf = (nodes: readonly TestNode[], port: number) =>
  nodes.map(({ ipv6 }) => `http://[${ipv6}]:${port}/cgi-bin/me`);

async function untilSeenAs({ nodes, outside }: ClusterFixture, port: number, address: RegExp | string) {
  for (const url of urlsOf(nodes, port)) {
    let seen = "";
    const matches = async () => {
      seen = await httpGet(outside, url);
      return typeof address === "string" ? seen === address : address.test(seen);
    };
    await until(`${url} sees ${address}`, matches, () => seen);
  }
}

/** Deploys a dual-stack and an IPv4-only server, and checks what their clients and neighbors see. */
async function checkStack(fixture: ClusterFixture, source: object): Promise<void> {
  const [one] = fixture.nodes;
  const dual = server("80", ["8080:80", "8081:81"], source);
  await deploy(one, { dual, four: server("0.0.0.0:80", ["8082:80"], source) });
  await untilSeenAs(fixture, 8080, client);
  await untilSeenAs(fixture, 8082, /^10\.[\d.]+$/);
  const listed = await one.ok("stack", "ps", "--format", "{{.Name}}:{{.Error}}", "site");
  assert.match(listed, /^site_dual\.1\.\w+:$/m);
  assert.match(listed, /^site_four\.1\.\w+:listens on IPv4 only/m);

  const [{ Name: task } = assert.fail()] = await settled(one, "site_dual");
  for (const name of ["dual", "site_dual", "tasks.dual", task]) {
    const response = await one.ok("service", "exec", "site_four", "sh", "-c", `nslookup ${name}. || true`);
    assert.match(response, /Address: 10\./);
    assert.doesNotMatch(response, /Address: f/);
  }
  const inTask = (script: string) => one.weft("service", "exec", "site_dual", "sh", "-c", script);
  assert.match((await inTask("hostname -i")).stdout, /^10\.[\d.]+\s*$/);
  const outbound = await inTask(`wget -qO- http://[${one.ipv6}]:8082/cgi-bin/me`);
  assert.match(outbound.stderr, /refused/);
  for (const node of fixture.nodes) assert.equal(await node.ok("drift"), "");
}

clusterTest("IPv6 clients of a default stack keep their address", async (fixture) => {
  const { nodes, outside } = fixture;
  const [one, two, three] = nodes;
  await checkStack(fixture, rootfs);
  assert.match(await one.ok("trace", "node3", `[${one.ipv6}]:8080`), /can reach.*site_dual\.1/s);

  // Through a node with the task and one without.
  const echoes = [two, three].map(({ ipv6 }) => {
    const { stdin, stdout } = outside.start("busybox", ["nc", ipv6, "8081"], { stdio: "pipe" });
    assert.ok(stdin !== null && stdout !== null);
    const lines = createInterface(stdout)[Symbol.asyncIterator]();
    return async (text: string) => {
      stdin.write(`${text}\n`);
      assert.equal((await lines.next()).value, text);
    };
  });
  for (const echo of echoes) await echo("before the restart");
  await Promise.all([two, three].map((node) => node.restartWith({})));
  for (const echo of echoes) await echo("after the restart");

  await settled(one, "site_dual");
  const load = startLoad(outside, urlsOf(nodes, 8080), { perSecond: 30 });
  await one.ok("service", "update", "--force", "site_dual");
  const { responses, failures } = await load.stop();
  assert.deepEqual([Object.keys(responses), failures], [[client], []]);

  for (const [cidr, seen] of [
    [`${outsideAddresses.ipv4}/32`, ""],
    [`${outsideAddresses.ipv6}/128`, client],
  ] as const) {
    const policy = { name: "clients", network: "site_default", select: {}, ingress: [{ from: [{ cidr }] }] };
    const applied = await runWeft(one.socketPath, ["policy", "apply", "-f", "-"], JSON.stringify(policy));
    assert.equal(applied.status, 0, applied.stderr);
    const responses = await Promise.all(urlsOf(nodes, 8080).map((url) => httpGet(outside, url)));
    assert.deepEqual(responses, [seen, seen, seen]);
  }
  await one.ok("policy", "rm", "clients");
  await one.ok("stack", "rm", "site");
});

clusterTest("a running task gets IPv6 when its first port is published", async (fixture) => {
  const [one] = fixture.nodes;
  await deploy(one, { dual: server("80", [], rootfs) });
  const before = await settled(one, "site_dual");
  assert.equal(await one.ok("service", "exec", "site_dual", "ip", "-6", "address", "show", "eth0"), "");
  await deploy(one, { dual: server("80", ["8080:80"], rootfs) });
  await untilSeenAs(fixture, 8080, client);
  assert.equal((await settled(one, "site_dual"))[0]?.Id, before[0]?.Id);
  for (const node of fixture.nodes) assert.equal(await node.ok("drift"), "");
  await one.ok("stack", "rm", "site");
});

clusterTest("IPv6 clients reach an IPv4-only server on a dual-stack network", async (fixture) => {
  const [one] = fixture.nodes;
  const { command } = server("0.0.0.0:80", [], rootfs);
  const args = ["--rootfs", "/var/lib/rootfs", ...command.map((text) => text.replace("$$", "$"))];
  await one.ok("service", "create", "--name", "four", "-p", "8082:80", ...args);
  await untilSeenAs(fixture, 8082, /^10\.[\d.]+$/);
});

clusterTest("IPv6 clients keep their address when Docker runs the tasks", async (fixture) => {
  const [one, two] = fixture.nodes;
  await addDocker(fixture.lab, two);
  await checkStack(fixture, { image: "box" });
  await one.ok("stack", "rm", "site");
  await removeDocker(fixture.lab, two);
});

clusterTest("IPv6 clients keep their address when Podman runs the tasks", async (fixture) => {
  const [one, two] = fixture.nodes;
  await addPodman(fixture.lab, two);
  await startPodmanApi(fixture.lab, two);
  await checkStack(fixture, { image: "box" });
  await one.ok("stack", "rm", "site");
});
