import { until } from "../e2e/until.ts";
import { needsKernel } from "../needs-kernel.ts";
import { addPodman, shell } from "./engines.ts";
import { imageServiceTests } from "./image-services.ts";

needsKernel("vxlan", "nftables bridge");

imageServiceTests({
  program: "podman",
  build: "podman build --format docker --pull-never",
  async add(lab, node) {
    await addPodman(lab, node);
    await shell(lab, node, "mkdir -p /run/podman; podman system service --time 0 > /run/podman.log 2>&1 &");
    await until("Podman answers", async () =>
      (await shell(lab, node, "podman --remote images || true")).includes("box"),
    );
  },
});
