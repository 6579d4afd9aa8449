import { addDocker, shell, startDocker } from "../engines.ts";
import { clusterTests } from "../test-cluster.ts";
import { liveWithDatabase } from "./database-life.ts";

clusterTests()("PostgreSQL loses no commits with Docker", async (scene) => {
  await Promise.all(scene.nodes.map((node) => addDocker(scene.lab, node)));
  await liveWithDatabase(scene, { afterBoot: (node) => shell(scene.lab, node, startDocker()) });
});
