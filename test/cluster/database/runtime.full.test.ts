import { clusterTests } from "../test-cluster.ts";
import { runDatabaseScenario } from "./database-life.ts";

clusterTests()("PostgreSQL loses no commits with weft's runtime", (fixture) => runDatabaseScenario(fixture));
