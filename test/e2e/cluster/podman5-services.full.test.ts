import { needsKernel } from "../../support/needs-kernel.ts";
import { podman5Release } from "./engines.ts";
import { imageServiceTests, podmanForServices } from "./image-services.ts";

needsKernel("vxlan", "nftables bridge");

imageServiceTests(podmanForServices(podman5Release));
