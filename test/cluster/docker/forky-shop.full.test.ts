import { newestDocker, versionOf } from "../../peers/docker-releases.ts";
import { addDocker } from "../engines.ts";
import { liveWithShop } from "../example-stacks.ts";
import { clusterTests } from "../test-cluster.ts";

clusterTests()(`the shop runs unchanged on nodes with Docker ${versionOf(newestDocker)}`, async (scene) => {
  await Promise.all(scene.nodes.map((node) => addDocker(scene.lab, node)));
  await liveWithShop(scene);
});
