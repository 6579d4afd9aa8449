import { addDocker } from "../engines.ts";
import { clusterTests } from "../test-cluster.ts";
import { runSlowShutdown } from "./slow-shutdown.ts";

const test = clusterTests();

test("writers get to finish with Docker", async (fixture) => {
  await addDocker(fixture.lab, fixture.nodes[1]);
  await runSlowShutdown(fixture);
});
