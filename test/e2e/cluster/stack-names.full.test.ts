import { needsKernel } from "../../support/needs-kernel.ts";
import { shell } from "./engines.ts";
import { sharedClusterTests } from "./shared-cluster.ts";
import { checkStackNames } from "./stack-names.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = sharedClusterTests();

clusterTest("names in a stack work however the file spells them", async (fixture) => {
  const importBox = "tar -C /var/lib/rootfs -cf /var/lib/box.tar . && weft image import /var/lib/box.tar box";
  for (const node of fixture.nodes) await shell(fixture.lab, node, importBox);
  await checkStackNames(fixture);
});
