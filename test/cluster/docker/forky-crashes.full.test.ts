import { needsKernel } from "../../needs-kernel.ts";
import { newestDocker } from "../../peers/docker-releases.ts";
import { runDockerTests } from "./docker-scene.ts";
import { crashTests } from "./life-tests.ts";

needsKernel("vxlan", "nftables bridge");

runDockerTests(newestDocker, crashTests);
