import { comparisonTests } from "./comparison-tests.ts";
import type { DockerTests } from "./docker-scene.ts";
import { lifeTests } from "./life-tests.ts";
import { networkTests } from "./network-tests.ts";
import { traceTests } from "./trace-tests.ts";

/** The tests that each release of Docker has to pass, besides `crashTests`. */
export const dockerTests: DockerTests = { ...comparisonTests, ...networkTests, ...lifeTests, ...traceTests };
