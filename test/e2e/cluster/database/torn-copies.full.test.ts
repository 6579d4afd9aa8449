import { clusterTests } from "../test-cluster.ts";
import { runTornCopies } from "./torn-copies.ts";

clusterTests()("PostgreSQL's imports and exports are all or nothing with weft's runtime", runTornCopies);
