// Runs the same projects under `docker compose up` and `weft stack deploy`, and compares what the containers
// observe. docs/reference/compose.md lists the intended differences.

import assert from "node:assert/strict";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { TestLab } from "../../../cli/lab/test-lab.ts";
import { archiveOf, type CraftedImage } from "../../../containers/images/crafted-image.ts";
import { makeBusyboxRoot } from "../../../containers/runtime/busybox-root.ts";
import { etcdGuideFiles } from "../../../docs/clustered-software.ts";
import { dockerCompose } from "../../../support/peers/conda.ts";
import { etcdImage, redisImage } from "../../../support/peers/debian-images.ts";
import { until } from "../../until.ts";
import { addDocker, shell } from "../engines.ts";
import { TestNode } from "../test-cluster.ts";
import { type ComposeCase, composeCases, running } from "./compose-cases.ts";

/** Writes a project whose `app` saves the probe's output to `reportDir`, a path on the node. */
function writeProject(
  dir: string,
  reportDir: string,
  { probe, app, services, topLevel, files }: ComposeCase,
): void {
  const script = `(${probe}) > /report/partial 2>&1; mv /report/partial /report/output; sleep 1d`;
  const all = {
    ...files,
    "compose.yaml": JSON.stringify({ ...topLevel, services: { ...services, app: running(script, app) } }),
    "report.yaml": JSON.stringify({ services: { app: { volumes: [`${reportDir}:/report`] } } }),
  };
  for (const [name, content] of Object.entries(all)) {
    mkdirSync(dirname(join(dir, name)), { recursive: true });
    writeFileSync(join(dir, name), content, { mode: name.endsWith(".sh") ? 0o755 : 0o644 });
  }
}

describe("weft stack deploy matches docker compose up", { concurrency: 3 }, () => {
  const lab = new TestLab();
  let node: TestNode;
  before(async () => {
    await lab.ok("up", "--nodes", "1");
    node = new TestNode(lab, lab.nodes[0] ?? assert.fail());
    makeBusyboxRoot(join(lab.dir, "nodes", node.name));
    await addDocker(lab, node);
  });
  after(async () => {
    await node?.end();
    await lab.remove();
  });

  async function check(project: string, command: string, example: ComposeCase): Promise<void> {
    const dir = `/var/lib/projects/${project}`;
    const outside = `/proc/${node.pid}/root${dir}`;
    writeProject(outside, `${dir}/report`, example);
    const log = await shell(
      lab,
      node,
      `cd ${dir}; mkdir -m 777 report; timeout 120 ${command} 2>&1; echo exit $?`,
    );
    assert.match(log, example.expected === undefined ? /exit 1$/ : /exit 0$/);
    if (example.expected === undefined) {
      assert.match(log, /(exit|code) 3/);
      assert.equal(await shell(lab, node, `ls ${dir}/report`), "", `${project} must not start app`);
      return;
    }
    const output = join(outside, "report/output");
    await until(
      `${project} reports`,
      () => existsSync(output),
      () => log,
    );
    const observed = readFileSync(output, "utf8").trim().replace(/\s+/g, " ");
    assert.deepEqual({ [project]: observed }, { [project]: example.expected });
  }

  for (const [name, example] of Object.entries(composeCases))
    test(name, async () => {
      // The lab has no buildx plugin and no registry.
      const up = `env DOCKER_BUILDKIT=0 '${dockerCompose()}' -f compose.yaml -f report.yaml up --detach`;
      const deploy = `weft stack deploy --resolve-image never -c compose.yaml -c report.yaml weft-${name}`;
      await check(`docker-${name}`, up, example);
      await check(`weft-${name}`, deploy, example);
    });

  /** Loads an image into Docker as `name`. */
  async function load(name: string, image: CraftedImage): Promise<void> {
    writeFileSync(`/proc/${node.pid}/root/var/lib/${name}.tar`, archiveOf(image));
    await shell(
      lab,
      node,
      `skopeo copy -q oci-archive:/var/lib/${name}.tar docker-archive:/var/lib/${name}.docker:${name}:latest
docker load -i /var/lib/${name}.docker`,
    );
  }

  /** Starts or updates a project with both tools. Returns what `command` prints in `service` under each. */
  async function startBoth(name: string, file: string, service: string, command: string): Promise<string[]> {
    writeFileSync(`/proc/${node.pid}/root/var/lib/${name}.yaml`, file);
    const compose = `'${dockerCompose()}' -f /var/lib/${name}.yaml -p docker-${name}`;
    await shell(lab, node, `timeout 120 ${compose} up --wait`);
    await shell(
      lab,
      node,
      `timeout 120 weft stack deploy --resolve-image never -c /var/lib/${name}.yaml weft-${name}`,
    );
    return [
      await shell(lab, node, `${compose} exec -T ${service} ${command}`),
      await shell(lab, node, `weft service exec weft-${name}_${service} ${command}`),
    ];
  }

  test("etcd members whose health checks need a quorum", async () => {
    await load("etcd", etcdImage());
    const file = etcdGuideFiles("etcd").compose;
    assert.deepEqual(await startBoth("etcd", file, "etcd1", "etcdctl --endpoints etcd2:2379 put a b"), [
      "OK",
      "OK",
    ]);
  });

  test("Redis listens on its service name, also after an update", async () => {
    await load("redis", redisImage());
    for (const databases of ["4", "8"]) {
      const cache = {
        image: "redis",
        command: `redis-server --bind cache --protected-mode no --databases ${databases}`,
        tmpfs: ["/data"], // start-first is refused for the image's VOLUME
        deploy: { update_config: { order: "start-first" } },
      };
      const file = JSON.stringify({ services: { cache, client: running("sleep 1d", { image: "redis" }) } });
      const outputs = await startBoth("redis", file, "client", "redis-cli -h cache config get databases");
      assert.deepEqual(outputs, [`databases\n${databases}`, `databases\n${databases}`]);
    }
  });
});
