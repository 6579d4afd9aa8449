import { needsKernel } from "../../../support/needs-kernel.ts";
import { deployPhases, restartPhases, zeroDowntimeTests } from "../zero-downtime/scenario.ts";

needsKernel("vxlan", "nftables bridge");

zeroDowntimeTests("docker", [...deployPhases, ...restartPhases]);
