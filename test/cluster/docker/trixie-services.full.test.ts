import { needsKernel } from "../../needs-kernel.ts";
import { trixieDocker } from "../../peers/docker-releases.ts";
import { dockerForServices, imageServiceTests } from "../image-services.ts";

needsKernel("vxlan", "nftables bridge");

imageServiceTests(dockerForServices(trixieDocker));
