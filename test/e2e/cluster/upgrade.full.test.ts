import { needsKernel } from "../../support/needs-kernel.ts";
import { managersUpgradeTest } from "./upgrade/managers-scenario.ts";

needsKernel("vxlan", "nftables bridge");

// CI has time for one release. upgrade/other-releases.full.test.ts covers the others.
managersUpgradeTest("1.0.0-rc.2");
