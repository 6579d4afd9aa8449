import { addPodman, podman5Release, startPodmanApi } from "../engines.ts";
import { clusterTests } from "../test-cluster.ts";
import { runDatabaseScenario } from "./database-scenario.ts";
import { runManagerOutage } from "./manager-outage.ts";
import { runTornCopies } from "./torn-copies.ts";

const test = clusterTests();

test("PostgreSQL loses no commits with Podman", async (fixture) => {
  for (const node of fixture.nodes) {
    await addPodman(fixture.lab, node, podman5Release);
    await startPodmanApi(fixture.lab, node);
  }
  await runDatabaseScenario(fixture, {
    engine: "podman",
    afterBoot: (node) => startPodmanApi(fixture.lab, node),
  });
});

// The previous test has set up Podman.
test("PostgreSQL restarts without a manager with Podman", runManagerOutage);

test("PostgreSQL's imports and exports are all or nothing with Podman", runTornCopies);
