import { addDocker, shell, startDocker } from "../engines.ts";
import { clusterTests } from "../test-cluster.ts";
import { runDatabaseScenario } from "./database-scenario.ts";
import { runDefaultSettings } from "./default-settings.ts";
import { runManagerOutage } from "./manager-outage.ts";
import { runTornCopies } from "./torn-copies.ts";

const test = clusterTests();

test("PostgreSQL loses no commits with Docker", async (fixture) => {
  await Promise.all(fixture.nodes.map((node) => addDocker(fixture.lab, node)));
  await runDatabaseScenario(fixture, {
    engine: "docker",
    afterBoot: (node) => shell(fixture.lab, node, startDocker()),
  });
});

// The previous test has set up Docker.
test("PostgreSQL restarts without a manager with Docker", runManagerOutage);

test("PostgreSQL's imports and exports are all or nothing with Docker", runTornCopies);

test("default settings neither lose nor split data with Docker", runDefaultSettings);
