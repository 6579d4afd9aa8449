import { needsKernel } from "../../support/needs-kernel.ts";
import {
  deployPhases,
  maintenancePhase,
  restartPhases,
  zeroDowntimeTests,
} from "./zero-downtime/scenario.ts";

needsKernel("vxlan", "nftables bridge");

zeroDowntimeTests("weft", [...deployPhases.slice(1), ...restartPhases, maintenancePhase]);
