import assert from "node:assert/strict";
import { needsKernel } from "../../support/needs-kernel.ts";
import { until } from "../until.ts";
import { clusterTests } from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests();
const create = "service create -q --constraint node.hostname==node2 --rootfs /var/lib/rootfs".split(" ");

clusterTest("waits for a job and reports its result", async ({ nodes: [one] }) => {
  const job = "--name migrate --mode replicated-job --restart-delay 0s -e CODE=3".split(" ");
  const { status, stderr } = await one.weft(...create, ...job, "sh", "-c", "echo migrating; exit $CODE");
  assert.equal(status, 1);
  assert.match(stderr, /migrating\n.*failed: exited with code 3/);
  await one.ok("service", "update", "-e", "CODE=0", "migrate");
  await one.ok("service", "restart", "migrate");
  assert.match(await one.ok("service", "ls"), /0\/1 \(1\/1 completed\)/);
});

clusterTest("service run streams all output from another node and cleans up", async ({ nodes: [one] }) => {
  await one.ok(...create, ..."--name web --replicas 0 --init -e A=1 -e B=2 sleep 1000".split(" "));
  const script = "echo $A$B >&2; sleep 1; seq 5000; printf %020000d 0; exit 7";
  const { status, stdout, stderr } = await one.weft("service", "run", "-e", "B=3", "web", "sh", "-c", script);
  assert.deepEqual([status, stderr], [7, "13\n"]);
  assert.equal(stdout, Array.from({ length: 5000 }, (_, at) => `${at + 1}\n`).join("") + "0".repeat(20_000));
  assert.equal(await one.ok("service", "run", "web", "echo", "a\r\nb"), "a\r\nb");

  const rejected = await one.weft("service", "run", "-u", "unknown", "web");
  assert.equal(rejected.status, 125);
  assert.match(rejected.stderr, /task web\.run\.\w+ failed: .*unknown/);

  for await (const { Kind } of one.client.runService("web", { Args: ["sh", "-c", "echo up; sleep 1000"] }))
    if (Kind === "output") break;
  await until("the one-off tasks are removed", async () =>
    (await one.client.clusterTasks()).every(({ Service }) => Service !== "web"),
  );
});
