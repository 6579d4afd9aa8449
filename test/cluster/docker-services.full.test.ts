import { needsKernel } from "../needs-kernel.ts";
import { addDocker } from "./engines.ts";
import { imageServiceTests } from "./image-services.ts";

needsKernel("vxlan", "nftables bridge");

imageServiceTests({ program: "docker", build: "DOCKER_BUILDKIT=0 docker build", add: addDocker });
