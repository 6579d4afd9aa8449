import { addPodman, podman5Release, startPodmanApi } from "../engines.ts";
import { clusterTests } from "../test-cluster.ts";
import { runSlowShutdown } from "./slow-shutdown.ts";

const test = clusterTests();

test("writers get to finish with Podman", async (fixture) => {
  await addPodman(fixture.lab, fixture.nodes[1], podman5Release);
  await startPodmanApi(fixture.lab, fixture.nodes[1]);
  await runSlowShutdown(fixture, { hasInit: false }); // the lab's Podman has no catatonit
});
