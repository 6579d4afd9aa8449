import { needsKernel } from "../../../support/needs-kernel.ts";
import { oldestDocker } from "../../../support/peers/docker-releases.ts";
import { dockerForServices, imageServiceTests } from "../image-services.ts";

needsKernel("vxlan", "nftables bridge");

imageServiceTests(dockerForServices(oldestDocker));
