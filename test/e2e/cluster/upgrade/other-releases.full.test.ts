import { describe } from "node:test";
import { needsKernel } from "../../../support/needs-kernel.ts";
import { Release } from "../previous-version.ts";
import { managersUpgradeTest } from "./managers-scenario.ts";

needsKernel("vxlan", "nftables bridge");

for (const release of Release.exclude(["1.0.0-rc.2"]).options)
  describe(release, () => managersUpgradeTest(release));
