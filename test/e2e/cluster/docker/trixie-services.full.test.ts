import { needsKernel } from "../../../support/needs-kernel.ts";
import { trixieDocker } from "../../../support/peers/docker-releases.ts";
import { dockerForServices, imageServiceTests } from "../image-services.ts";

needsKernel("vxlan", "nftables bridge");

imageServiceTests(dockerForServices(trixieDocker));
