import assert from "node:assert/strict";
import { readdirSync, writeFileSync } from "node:fs";
import { needsKernel } from "../../support/needs-kernel.ts";
import {
  addDocker,
  addPodman,
  containerdStore,
  shell,
  startDocker,
  startPodmanApi,
  stopDocker,
} from "./engines.ts";
import { clusterTests } from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge");

const layers = "/var/lib/weft/shipped/layers";
const project = {
  // The random file is larger than an RPC stream's flow control window.
  Dockerfile: "FROM box\nCOPY random /\nCOPY version /\n",
  "idle.yaml": "services: { web: { build: ., command: sleep 1000, deploy: { replicas: 0 } } }",
  "compose.yaml": `services:
  web:
    build: .
    command: sleep 1000
    stop_grace_period: 0s
    deploy: { mode: global, update_config: { parallelism: 0, monitor: 0s } }
`,
};

clusterTests()(
  "builds an image and ships it to Docker, Podman and the built-in runtime",
  async ({ lab, nodes }) => {
    const [one, two] = nodes;
    await addDocker(lab, one);
    await addPodman(lab, two);
    await startPodmanApi(lab, two);
    await shell(lab, one, "mkdir /var/lib/app && head -c 8000000 /dev/urandom > /var/lib/app/random");
    for (const [name, text] of Object.entries(project))
      writeFileSync(`/proc/${one.pid}/root/var/lib/app/${name}`, text);
    const inProject = (line: string) =>
      shell(lab, one, `cd /var/lib/app && ${line} > ../log 2>&1 && cat ../log || { cat ../log >&2; false; }`);
    const deploy = (builder: string, version: string) =>
      inProject(`echo ${version} > version && WEFT_BUILDER=${builder} weft stack deploy app`);
    const assertNoExport = async (builder: string, next: string) => {
      const wrapper = `#!/bin/sh\n[ "$1" != save ] && PATH=\${PATH#*:} exec ${builder} "$@"\n`;
      await inProject("mkdir -p ../no-save");
      writeFileSync(`/proc/${one.pid}/root/var/lib/no-save/${builder}`, wrapper, { mode: 0o755 });
      const command = `PATH=/var/lib/no-save:$PATH WEFT_BUILDER=${builder} weft stack deploy`;
      assert.match(await inProject(`${command} app`), /^(?!.*upload).*1 service unchanged/s);
      await inProject(`${command} --dry-run app`);
      const changed = await inProject(`echo ${next} > version && ${command} app`);
      assert.match(changed, /uploaded 1 of 3 layers.*app_web will be updated/s);
      await assertRuns(next);
      assert.doesNotMatch(await inProject(`${builder} images --digests`), /127\.0\.0\.1/);
    };
    const assertRuns = async (version: string, file = "/version") => {
      const tasks = (await one.client.tasks("app_web")).filter(({ State }) => State === "running");
      assert.equal(tasks.length, 3);
      for (const { Name } of tasks) assert.equal(await one.ok("service", "exec", Name, "cat", file), version);
    };

    assert.match(await deploy("docker", "v1"), /uploaded 3 of 3 layers/);
    await assertRuns("v1");
    await assertNoExport("docker", "v2");
    await one.ok("service", "rollback", "app_web");
    await assertRuns("v1");

    const buildByHand = async (builder: string, version: string) => {
      await inProject(`tar -C ../rootfs -c . | ${builder} import - box`);
      await inProject(`echo ${version} > version && ${builder} build --tag localhost/mine .`);
      await inProject(`WEFT_BUILDER=${builder} weft service update --image localhost/mine app_web`);
      await assertRuns(version);
    };
    await buildByHand("podman", "v3");
    await deploy("podman", "v4");
    await assertRuns("v4");
    await assertNoExport("podman", "v4.1");

    await one.ok("service", "update", "--constraint-add", "node.role==worker", "app_web");
    await shell(lab, one, `${stopDocker("TERM")}\n${startDocker(containerdStore)}`);
    await inProject("tar -C ../rootfs -c . | docker import - box");
    await deploy("docker", "v5");
    await assertRuns("v5");
    await assertNoExport("docker", "v5.1");
    await buildByHand("docker", "v6");

    // The containerd store exports layers with their original compression.
    const zstd = "--dest-compress --dest-compress-format zstd";
    await inProject("echo zstd > base && tar -cf ../base.tar -C ../rootfs . -C ../app base");
    await inProject(
      `skopeo copy ${zstd} tarball:../base.tar oci-archive:../base.oci:docker.io/library/box:latest`,
    );
    assert.match(await inProject("skopeo inspect --raw oci-archive:../base.oci"), /tar\+zstd/);
    await inProject("docker load -i ../base.oci");
    await deploy("docker", "v7");
    await assertRuns("zstd", "/base");

    await inProject(
      "echo v8 > version && tar -c -C ../rootfs . -C ../app version | weft image import - imported",
    );
    assert.doesNotMatch(await inProject("weft service update --image imported app_web"), /warning/);
    await assertRuns("v8");

    // Without replicas, the second node can only get these images because it is a manager.
    const deployIdle = (version: string) =>
      inProject(`echo ${version} > version && weft stack deploy -c idle.yaml idle`);
    const layersOn = (node: typeof one) => readdirSync(`/proc/${node.pid}/root${layers}`).sort();
    await deployIdle("v9");
    assert.notDeepEqual(layersOn(two), layersOn(one));
    await one.ok("node", "promote", two.name);
    const hasAll = `[ $(ls ${layers} | wc -l) = ${layersOn(one).length} ]`;
    await shell(lab, two, `timeout 120 sh -c 'until ${hasAll}; do sleep 0.2; done'`);
    assert.doesNotMatch(await deployIdle("v10"), /cannot copy/);
    assert.deepEqual(layersOn(two), layersOn(one));
  },
);
