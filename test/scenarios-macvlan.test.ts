import { needsKernel } from "./needs-kernel.ts";
import { scenarioNames, testOnLinux } from "./scenario-runner.ts";

needsKernel("macvlan");

for (const name of scenarioNames("macvlan")) testOnLinux(name);
