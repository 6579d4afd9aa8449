import { clusterTests } from "../test-cluster.ts";
import { liveWithDatabase } from "./database-life.ts";

clusterTests()("PostgreSQL loses no commits with weft's runtime", (scene) => liveWithDatabase(scene));
