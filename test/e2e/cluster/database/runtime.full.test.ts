import { clusterTests } from "../test-cluster.ts";
import { runDatabaseScenario } from "./database-scenario.ts";

clusterTests()("PostgreSQL loses no commits with weft's runtime", (fixture) => runDatabaseScenario(fixture));
