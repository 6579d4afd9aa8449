import { addPodman, podman5Release, startPodmanApi } from "../engines.ts";
import { clusterTests } from "../test-cluster.ts";
import { liveWithDatabase } from "./database-life.ts";

clusterTests()("PostgreSQL loses no commits with Podman", async (scene) => {
  for (const node of scene.nodes) {
    await addPodman(scene.lab, node, podman5Release);
    await startPodmanApi(scene.lab, node);
  }
  await liveWithDatabase(scene, { afterBoot: (node) => startPodmanApi(scene.lab, node) });
});
