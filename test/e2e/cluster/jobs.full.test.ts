import assert from "node:assert/strict";
import { runWeft } from "../../cli/weft-program.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { until } from "../until.ts";
import { checkRun, RunningWeft } from "./channel-steps.ts";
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

clusterTest("runs a job on its schedule, and reports a failed run", async ({ nodes: [one] }) => {
  const job = ["--name", "tick", "--schedule", "*/2 * * * * *", "-e", "CODE=3"];
  await one.ok(...create, ...job, "sh", "-c", "echo tick $CODE; exit $CODE");
  await until("a run fails", async () => (await one.weft("status")).stdout.includes("exited with code 3"));
  await one.ok("service", "update", "--schedule", "@yearly", "-e", "CODE=0", "tick");
  await until("no run is left", async () => (await one.ok("service", "ls")).includes("scheduled"));
  await one.ok("service", "trigger", "tick");
  assert.match(
    await one.ok("service", "ps", "tick"),
    /next run in .*\nRUN .*\n.* completed.*\n(.*\n)*.* failed /,
  );
  assert.match(await one.ok("service", "logs", "tick"), /tick 3(.*\n)*.*tick 0/);
  assert.doesNotMatch((await one.weft("status")).stdout, /the run of/);
});

clusterTest("service run attaches to a task on another node and cleans up", async ({ nodes: [one] }) => {
  await one.ok(...create, ..."--name web --replicas 0 --stop-grace-period 0s -e A=1 -e B=2 env".split(" "));
  assert.match(await one.ok("service", "run", "web"), /^B=2$/m);
  const rejected = await one.weft("service", "run", "-u", "unknown", "web");
  assert.equal(rejected.status, 125);
  assert.match(rejected.stderr, /unknown/);
  const early = await runWeft(one.socketPath, "service run web head -c 5".split(" "), "x".repeat(5_000_000));
  assert.deepEqual(early, { status: 0, stdout: "xxxxx", stderr: "" }, "unread input should not lose output");
  await checkRun(one, "web");
});

clusterTest("service run does not treat a lost client as the end of input", async ({ nodes: [one] }) => {
  await one.ok(...create, ..."--name db --replicas 0 --mount src=data,dst=/data env".split(" "));
  const script =
    "while echo busy; do sleep 0.01; done & trap '' HUP; touch /data/begun; echo ready; cat; touch /data/committed";
  const restore = new RunningWeft(one, "service", "run", "db", "sh", "-c", script);
  await restore.prints("ready");
  restore.child.kill("SIGKILL");
  await until("the task is removed", async () => (await one.client.clusterTasks()).length === 0);
  assert.equal((await one.ok("service", "run", "db", "ls", "/data")).trim(), "begun");
});

clusterTest(
  "service run does not treat a daemon crash as the end of input",
  async ({ lab, nodes: [one] }) => {
    await one.ok(...create, ..."--name db --replicas 0 --mount src=crash,dst=/data env".split(" "));
    const script = "touch /data/begun; echo ready; cat; touch /data/committed";
    const restore = new RunningWeft(one, "service", "run", "db", "sh", "-c", script);
    await restore.prints("ready");
    await lab.ok("kill", "node2");
    assert.notEqual(await restore.status, 0);
    await lab.ok("start", "node2");
    await until("the task is removed", async () => (await one.client.clusterTasks()).length === 0);
    assert.equal((await one.ok("service", "run", "db", "ls", "/data")).trim(), "begun");
  },
);
