import { needsKernel } from "../needs-kernel.ts";
import { addPodman, startPodmanApi } from "./engines.ts";
import { imageServiceTests } from "./image-services.ts";

needsKernel("vxlan", "nftables bridge");

imageServiceTests({
  program: "podman",
  build: "podman build --format docker --pull-never",
  async add(lab, node) {
    await addPodman(lab, node);
    await startPodmanApi(lab, node);
  },
});
