import { needsKernel } from "../../support/needs-kernel.ts";
import { podman4Release } from "./engines.ts";
import { imageServiceTests, podmanForServices } from "./image-services.ts";

needsKernel("vxlan", "nftables bridge");

imageServiceTests(podmanForServices(podman4Release));
