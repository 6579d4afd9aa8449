import { needsKernel } from "../../support/needs-kernel.ts";
import { deployPhases, zeroDowntimeTests } from "./zero-downtime/scenario.ts";

needsKernel("vxlan", "nftables bridge");

// The ordinary deploy has a file of its own, because `npm run check` has no time for the other phases.
zeroDowntimeTests("weft", deployPhases.slice(0, 1));
