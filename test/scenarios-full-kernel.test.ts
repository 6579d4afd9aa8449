import { needsKernel } from "./support/needs-kernel.ts";
import { scenarioNames, testOnLinux } from "./support/scenario-runner.ts";

needsKernel("802.1Q", "dummy", "ipvlan", "macvlan");

for (const name of scenarioNames("full-kernel")) testOnLinux(name);
