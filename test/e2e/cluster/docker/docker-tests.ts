import { comparisonTests } from "./comparison-tests.ts";
import type { DockerTests } from "./docker-fixture.ts";
import { lifecycleTests } from "./lifecycle-tests.ts";
import { networkTests } from "./network-tests.ts";
import { traceTests } from "./trace-tests.ts";

/** Tests that every Docker release must pass, in addition to `crashTests`. */
export const dockerTests: DockerTests = {
  ...comparisonTests,
  ...networkTests,
  ...lifecycleTests,
  ...traceTests,
};
