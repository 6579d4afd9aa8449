import assert from "node:assert/strict";
import { needsKernel } from "../../support/needs-kernel.ts";
import { oldestDocker } from "../../support/peers/docker-releases.ts";
import { podman4Release, podman5Release, shell } from "./engines.ts";
import { dockerForServices, podmanForServices } from "./image-services.ts";
import { clusterTests } from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests();

for (const [index, { program, version, add }] of [
  [1, dockerForServices(oldestDocker)],
  [2, podmanForServices(podman4Release)],
  [0, podmanForServices(podman5Release)], // the manager goes last
] as const)
  clusterTest(
    `a purge removes the tasks in ${program} ${version} and keeps the user's containers usable`,
    async ({ lab, nodes }) => {
      const [manager] = nodes;
      const node = nodes[index];
      const volume = `data-${node.name}`; // a reused name stays pinned to its node
      const engine = (line: string) => shell(lab, node, `${program} ${line}`);
      const weft = (line: string, input = "") =>
        lab.run("exec", node.name, "sh", "-c", `echo ${input} | weft ${line}`);
      await manager.ok("network", "create", "-d", "overlay", "app");
      await add(lab, node);
      const service = `service create --name db-${node.name} --network app --mount type=volume,source=${volume},target=/data --constraint node.hostname==${node.name} box sh -c`;
      await manager.ok(
        ...service.split(" "),
        "trap 'echo clean > /data/state; exit' TERM; sleep 1000 & wait",
      );
      await engine("run -d --name mine --network app box sleep 1000");
      await engine("run --name stopped --network app box true");
      const warnings = ["mine", "stopped"]
        .map((name) => `weft: warning: ${program} container ${name} will be disconnected from app\n`)
        .join("");

      const declined = `${warnings}weft: nothing was removed. Use --force to skip the confirmation prompt\n`;
      assert.equal((await weft("down --purge", "n")).stderr, declined);
      assert.equal((await weft("down")).status, 0);
      assert.equal(
        (await weft("down --purge", "y")).stderr,
        declined,
        "with the daemon stopped, the warnings come with a second prompt",
      );
      assert.notEqual(await engine("ps -q --filter label=weft.task"), "");

      const { status, stderr } = await weft("down --purge -f");
      await lab.ok("start", node.name);
      assert.deepEqual([status, stderr.replace(/^.* forwarding stays enabled .*\n/gm, "")], [0, warnings]);
      assert.equal(await engine("ps -aq --filter label=weft.task"), "");
      assert.doesNotMatch(await engine("network ls"), /weft|gwbridge/);
      assert.equal(await engine("ps --format '{{.Names}}'"), "mine");
      const pid = await engine("inspect --format '{{.State.Pid}}' mine");
      assert.doesNotMatch(await shell(lab, node, `nsenter -t ${pid} -n nft list tables`), /weft/);
      assert.equal(await engine(`run --rm --network none -v ${volume}:/data box cat /data/state`), "clean");
      await engine("restart -t 0 mine stopped");
      await engine("kill mine");
    },
  );
