import { newestDocker, versionOf } from "../../../support/peers/docker-releases.ts";
import { addDocker } from "../engines.ts";
import { runShopScenario } from "../example-stacks.ts";
import { clusterTests } from "../test-cluster.ts";

clusterTests()(
  `examples/shop runs unchanged on nodes with Docker ${versionOf(newestDocker)}`,
  async (fixture) => {
    await Promise.all(fixture.nodes.map((node) => addDocker(fixture.lab, node)));
    await runShopScenario(fixture);
  },
);
