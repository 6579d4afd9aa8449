import assert from "node:assert/strict";
import { once } from "node:events";
import { readdirSync } from "node:fs";
import { needsKernel } from "../../support/needs-kernel.ts";
import { until } from "../until.ts";
import {
  checkExec,
  checkForward,
  dial,
  echoTask,
  exchange,
  RunningWeft,
  untilGone,
} from "./channel-steps.ts";
import { clusterTests, type TestNode } from "./test-cluster.ts";
import { leaderFirst } from "./test-managers.ts";
import { settled } from "./test-services.ts";

needsKernel("vxlan", "nftables bridge");

const test = clusterTests();

/** Creates the service `box`, and returns the name of its task. */
async function serve(manager: TestNode, constraint: string): Promise<string> {
  await manager.ok(
    ...["service", "create", "--name", "box", "--stop-grace-period", "0s", "--restart-delay", "0s"],
    ...["--constraint", `node.hostname${constraint}`, "--hostname", "{{.Task.Name}}"],
    ...["--rootfs", "/var/lib/rootfs", ...echoTask],
  );
  return (await settled(manager, "box"))[0]?.Name ?? "";
}

async function fdCountOf(node: TestNode): Promise<number> {
  return readdirSync(`/proc/${node.pid}/root/proc/${(await node.client.info()).Pid}/fd`).length;
}

test("exec, logs and port-forward on a manager reach a container on a worker", async ({ nodes }) => {
  const [manager, worker, other] = nodes;
  const task = await serve(manager, "==node2");
  for (const name of ["box", "box.1", task])
    assert.equal(await manager.ok("service", "exec", name, "hostname"), task);
  assert.equal(await manager.ok("exec", "box.1", "hostname"), task);
  assert.equal(await manager.ok("logs", "--tail", "1", task), "begun");
  const before = await Promise.all([manager, worker].map(fdCountOf));
  await checkExec(manager, "box");
  await checkForward(manager, "box");
  for (const [at, node] of [manager, worker].entries())
    await until(
      `${node.name} is back to its initial fd count`,
      async () => (await fdCountOf(node)) <= (before[at] ?? 0),
    );

  assert.match(
    await other.fails("service", "exec", "box", "true"),
    /^weft: this node is a worker\. Run .* node1/,
  );
  assert.match(
    await other.fails("port-forward", "0:box:7"),
    /Service and task lookup also failed: this node is a worker/,
  );
  assert.equal(
    await manager.fails("port-forward", "0:nix:7"),
    "weft: no such service, task or container: nix",
  );
});

test("exec and port-forward reach a container on the same node as the client", async ({
  nodes: [manager, worker],
}) => {
  const task = await serve(manager, "==node1");
  assert.equal(await manager.ok("service", "exec", "box", "hostname"), task);
  await checkForward(manager, task);
  await worker.ok(
    "run",
    "-d",
    "--name",
    "plain",
    "--network",
    "none",
    "--rootfs",
    "/var/lib/rootfs",
    ...echoTask,
  );
  await worker.container("plain");
  await checkForward(worker, "plain");
});

test("port-forward multiplexes many connections without head-of-line blocking", async ({
  nodes: [manager],
}) => {
  await serve(manager, "==node2");
  const forward = new RunningWeft(manager, "port-forward", "0:box:7");
  const [port] = await forward.ports();
  const stuck = dial(manager, port).pause();
  stuck.write(Buffer.alloc(100_000_000));
  const sockets = [];
  for (let count = 0; count < 100; count++) {
    const socket = dial(manager, port).on("error", () => {}); // half will be reset
    socket.write(`${count}`);
    assert.equal(String((await once(socket, "data"))[0]), `${count}`);
    sockets.push(socket);
  }
  for (const socket of sockets.splice(50)) socket.resetAndDestroy();
  assert.equal(Buffer.concat(await Promise.all(sockets.map((one) => exchange(one, "x")))).length, 50);
  assert.ok(stuck.writableLength > 0, "the writer should be under backpressure");
  stuck.destroy();
  forward.child.kill("SIGKILL");
});

test("port-forward fails over to the replacement task after an update or node failure", async ({
  lab,
  nodes: [manager],
}) => {
  const first = await serve(manager, "!=node1");
  const forward = new RunningWeft(manager, "port-forward", "0:box:8");
  const [port] = await forward.ports();
  const hostname = async () => String(await exchange(dial(manager, port))).trim();
  assert.equal(await hostname(), first);
  await manager.ok("service", "update", "--force", "box");
  const [second] = await settled(manager, "box", ([task]) => task?.Name !== first);
  assert.equal(await hostname(), second?.Name);
  assert.match(await manager.fails("service", "exec", first, "true"), /is not running \(state: shutdown\)/);

  const sleeper = new RunningWeft(manager, "service", "exec", "box", "sh", "-c", "echo ready; sleep 4321");
  await sleeper.prints("ready");
  for (const other of ["node1", "node2", "node3"])
    if (other !== second?.Node) await lab.ok("cut", second?.Node ?? "", other);
  assert.match(
    await manager.fails("service", "exec", second?.Name ?? "", "true"),
    /cannot reach node node\d: (node is|no response within|it did not connect back) /,
  );
  assert.equal(await sleeper.status, 125);
  assert.match(sleeper.stderr, /^weft: lost connection to task box\.1\.\w+ on node\d:/);
  const [third] = await settled(manager, "box", ([task]) => task?.Name !== second?.Name);
  assert.equal(await hostname(), third?.Name);
  await lab.ok("heal");
  forward.child.kill("SIGKILL");
});

test("exec reports a lost connection if the manager's or the worker's daemon dies", async ({
  lab,
  nodes: [manager],
}) => {
  await serve(manager, "==node3");
  for (const node of ["node1", "node3"]) {
    const sleeper = new RunningWeft(
      manager,
      "service",
      "exec",
      "box",
      "sh",
      "-c",
      `echo ready; sleep 4321 ${node.slice(4)}`,
    );
    await sleeper.prints("ready");
    await lab.ok("kill", node);
    assert.equal(await sleeper.status, 125);
    assert.match(sleeper.stderr, /lost connection/);
    await lab.ok("start", node);
    await until(
      "exec into box works again",
      async () => (await manager.weft("service", "exec", "box", "true")).status === 0,
    );
    await untilGone(manager, "box", "sleep 4321 1");
  }
});

test("exec into a service container works from both leader and follower managers", async ({
  nodes: [one, two],
}) => {
  const task = await serve(one, "==node3");
  await one.ok("node", "promote", "node2");
  for (const manager of await leaderFirst([one, two]))
    assert.equal(await manager.ok("service", "exec", "box", "hostname"), task);
});
