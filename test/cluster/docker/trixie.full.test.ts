import { needsKernel } from "../../needs-kernel.ts";
import { trixieDocker } from "../../peers/docker-releases.ts";
import { runDockerTests } from "./docker-scene.ts";
import { dockerTests } from "./docker-tests.ts";
import { crashTests } from "./life-tests.ts";

needsKernel("vxlan", "nftables bridge");

runDockerTests(trixieDocker, { ...dockerTests, ...crashTests });
