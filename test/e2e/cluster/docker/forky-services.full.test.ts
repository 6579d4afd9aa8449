import { needsKernel } from "../../../support/needs-kernel.ts";
import { newestDocker } from "../../../support/peers/docker-releases.ts";
import { containerdStore } from "../engines.ts";
import { dockerForServices, imageServiceTests } from "../image-services.ts";

needsKernel("vxlan", "nftables bridge");

imageServiceTests(dockerForServices(newestDocker, containerdStore));
