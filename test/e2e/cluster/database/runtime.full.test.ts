import { clusterTests } from "../test-cluster.ts";
import { runDatabaseScenario } from "./database-scenario.ts";
import { runDefaultSettings } from "./default-settings.ts";
import { runManagerOutage } from "./manager-outage.ts";

const test = clusterTests();

test("PostgreSQL loses no commits with weft's runtime", (fixture) => runDatabaseScenario(fixture));

test("PostgreSQL restarts without a manager with weft's runtime", runManagerOutage);

test("default settings neither lose nor split data with weft's runtime", runDefaultSettings);
