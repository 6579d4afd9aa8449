import { needsKernel } from "../../../support/needs-kernel.ts";
import { trixieDocker } from "../../../support/peers/docker-releases.ts";
import { runDockerTests } from "./docker-fixture.ts";
import { dockerTests } from "./docker-tests.ts";
import { crashTests } from "./lifecycle-tests.ts";

needsKernel("vxlan", "nftables bridge");

runDockerTests(trixieDocker, { ...dockerTests, ...crashTests });
