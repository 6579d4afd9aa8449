import { needsKernel } from "../../../support/needs-kernel.ts";
import { newestDocker } from "../../../support/peers/docker-releases.ts";
import { runDockerTests } from "./docker-fixture.ts";
import { crashTests } from "./lifecycle-tests.ts";

needsKernel("vxlan", "nftables bridge");

runDockerTests(newestDocker, crashTests);
