import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { describe } from "node:test";
import { busyboxLayer, imageOf } from "../../containers/images/crafted-image.ts";
import { respond } from "../../containers/images/registry/fake-helpers.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { newestDocker } from "../../support/peers/docker-releases.ts";
import { registryCreds, rotatedPassword } from "../../support/peers/registry.ts";
import { until } from "../until.ts";
import { podman5Release, shell } from "./engines.ts";
import { withExample } from "./example-stacks.ts";
import { dockerForServices, podmanForServices } from "./image-services.ts";
import { type ClusterFixture, clusterTests } from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge");

for (const engine of [undefined, dockerForServices(newestDocker), podmanForServices(podman5Release)])
  describe(engine?.program ?? "built-in runtime", () =>
    clusterTests({ cleanUp: false })(
      "reschedules a task with a credential helper after its password has expired",
      async (fixture) => {
        await Promise.all(fixture.nodes.map((node) => engine?.add(fixture.lab, node)));
        await checkExpiredLogin(fixture);
        if (engine !== undefined)
          assert.match(await shell(fixture.lab, fixture.nodes[2], `${engine.program} ps`), /app\.1/);
      },
    ),
  );

/** Drains a service's node after the password from `--with-registry-auth` has expired. */
function checkExpiredLogin(fixture: ClusterFixture): Promise<void> {
  const [one, two, three] = fixture.nodes;
  return withExample("shop", fixture, async ({ registry, weft }) => {
    const built = imageOf([busyboxLayer(), [{ name: "expiring" }]]);
    const image = await registry.push("expiring:1", built);
    const create = "service create --stop-grace-period 0s --restart-delay 1s --with-registry-auth".split(" ");
    await one.ok("node", "update", "--availability", "pause", three.name);
    await weft([
      ...create,
      "--name",
      "app",
      "--constraint",
      `node.hostname!=${one.name}`,
      image,
      "sleep",
      "1d",
    ]);

    registry.rotatePassword();
    const helpers = [one, three].map(({ pid }) => `/proc/${pid}/root/usr/bin/docker-credential-cloud`);
    const install = (script: string) => {
      for (const path of helpers) writeFileSync(path, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    };
    install(`echo ${rotatedPassword}; exit 1`);
    for (const node of [one, three])
      await node.restartWith({ "weft-credential-helpers": { [registry.host]: "cloud" } });
    await one.ok("node", "update", "--availability", "active", three.name);
    await one.ok("node", "update", "--availability", "drain", two.name);
    const tasks = () => one.ok("service", "ps", "--no-trunc", "app");
    await until("the task reports the broken helper", async () =>
      /docker-credential-cloud failed/.test(await tasks()),
    );
    assert.ok(!(await tasks()).includes(rotatedPassword));

    install(respond(registryCreds.user, rotatedPassword));
    await until("the task runs on a node that had no copy", async () =>
      (await one.client.tasks("app")).some(({ State, Node }) => State === "running" && Node === three.name),
    );
    // The CLI still sends the expired password, so the manager needs its helper to resolve the tag.
    assert.doesNotMatch(await weft([...create, "--name", "pinned", "--replicas", "0", image]), /warning/);
    assert.equal(
      (await one.client.service("pinned")).Spec.Container.Command.Image,
      `${image}@${built.digest}`,
    );
    for (const node of [one, three]) assert.ok(!node.logTail().includes(rotatedPassword));
  });
}
