import { clusterTests } from "../test-cluster.ts";
import { runSlowShutdown } from "./slow-shutdown.ts";

const test = clusterTests();

test("writers get to finish with weft's runtime", runSlowShutdown);
