import { needsKernel } from "./support/needs-kernel.ts";
import { scenarioNames, testOnLinux } from "./support/scenario-runner.ts";

needsKernel("macvlan");

for (const name of scenarioNames("macvlan")) testOnLinux(name);
