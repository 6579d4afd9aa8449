// A node with 700 MB runs a task without a memory limit. The kernel must kill the task, and nothing of weft's.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { TestLab } from "../../cli/lab/test-lab.ts";
import { makeBusyboxRoot } from "../../containers/runtime/busybox-root.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { until } from "../until.ts";
import { addDocker, addPodman, shell, startPodmanApi } from "./engines.ts";
import { limitMemory, pool } from "./memory-pressure.ts";
import { TestNode } from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge");

const engines = {
  "the built-in runtime": async () => ["--rootfs", "/var/lib/rootfs"],
  async Docker(lab, node) {
    await addDocker(lab, node);
    return ["--no-resolve-image", "box"];
  },
  async Podman(lab, node) {
    await addPodman(lab, node);
    await startPodmanApi(lab, node);
    return ["--no-resolve-image", "box"];
  },
};

for (const [engine, add] of Object.entries(engines))
  test(`the daemon and DNS survive a task on ${engine} that runs out of memory ten times`, {
    timeout: 1_800_000,
  }, async (t) => {
    const lab = new TestLab();
    t.after(() => lab.remove());
    await lab.ok("up", "--nodes", "1");
    const node = new TestNode(lab, lab.nodes[0]);
    makeBusyboxRoot(join(lab.dir, "nodes", node.name));
    const source = await add(lab, node);
    await until("the node is ready", async () => (await node.client.nodes())[0].Status === "ready");
    await node.ok("network", "create", "-d", "overlay", "--attachable", "app");
    const create = "service create -q --network app --stop-grace-period 0s --restart-condition none".split(
      " ",
    );
    const score = "cat /proc/self/oom_score_adj";
    const check = [
      "--health-interval",
      "1s",
      "--health-retries",
      "99",
      "--health-cmd",
      `${score} > /dev/shm/score`,
    ];
    await node.ok(...create, "--name", "web", ...check, ...source, "sleep", "1d");
    const lookUp = "nslookup -type=a web. > /dev/null && echo ok || echo failed";
    await node.ok(
      ...create,
      "--name",
      "client",
      ...source,
      "sh",
      "-c",
      `while :; do ${lookUp}; sleep 0.1; done`,
    );

    const scores = await node.ok(
      "service",
      "exec",
      "web",
      "sh",
      "-c",
      `cat /proc/1/oom_score_adj /dev/shm/score; ${score}`,
    );
    const supervisors = () =>
      shell(
        lab,
        node,
        `for pid in $(pgrep -f '[ ]daemon( |$)') $(pidof etcd wireguard-go); do echo $pid $(cat /proc/$pid/oom_score_adj); done`,
      );
    const before = await supervisors();
    const highest = Math.max(...before.split("\n").map((line) => Number(line.split(" ")[1])));
    assert.deepEqual(
      scores.split("\n").map((one) => one - highest),
      [1000, 1000, 1000],
    );
    assert.match(await node.ok("metrics"), /^weft_container_memory_bytes\{container="web\.1\.\w+"\} [1-9]/m);

    limitMemory(lab.nodes[0], 700e6);
    const killsBefore = await node.metric("memory_oom_kills_total");
    for (let round = 1; round <= 10; round++) {
      await node.ok(...create, "-d", "--name", "pool", ...source, "sh", "-c", pool);
      const task = async () => (await node.client.tasks("pool"))[0];
      await until("the task fails", async () => (await task())?.State === "failed");
      assert.equal((await task()).Message, "exited with code 137 (out of memory)");
      await node.ok("service", "rm", "pool");
      assert.equal(await supervisors(), before, `round ${round}`);
    }
    assert.ok((await node.metric("memory_oom_kills_total")) >= killsBefore + 10);
    for (const name of ["web", "client"])
      assert.deepEqual(
        (await node.client.tasks(name)).map(({ State }) => State),
        ["running"],
      );
    const lookups = (await node.ok("service", "logs", "--raw", "client")).split("\n");
    t.diagnostic(`${lookups.length} lookups, supervisors (PID and score): ${before.replaceAll("\n", ", ")}`);
    assert.deepEqual(new Set(lookups), new Set(["ok"]));
  });
