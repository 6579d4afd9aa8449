import { needsKernel } from "../../needs-kernel.ts";
import { oldestDocker } from "../../peers/docker-releases.ts";
import { runDockerTests } from "./docker-scene.ts";
import { dockerTests } from "./docker-tests.ts";
import { crashTests } from "./life-tests.ts";

needsKernel("vxlan", "nftables bridge");

runDockerTests(oldestDocker, { ...dockerTests, ...crashTests });
