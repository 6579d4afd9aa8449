import { clusterTests } from "../test-cluster.ts";
import { liveWithDatabase } from "./database-life.ts";

clusterTests()("PostgreSQL loses no commit with weft's runtime", (scene) => liveWithDatabase(scene));
