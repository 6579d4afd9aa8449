import { needsKernel } from "../../support/needs-kernel.ts";
import {
  deployPhases,
  maintenancePhase,
  restartPhases,
  zeroDowntimeTests,
} from "./zero-downtime/scenario.ts";

needsKernel("vxlan", "nftables bridge");

zeroDowntimeTests("weft", [...deployPhases, ...restartPhases, maintenancePhase]);
