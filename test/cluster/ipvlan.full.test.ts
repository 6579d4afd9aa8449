import { needsKernel } from "../needs-kernel.ts";
import { checkReplicas } from "./physical-network.ts";
import { clusterTests } from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge", "ipvlan");

const clusterTest = clusterTests();

clusterTest(
  "three replicas on an ipvlan network get three addresses, and a machine on the LAN reaches each",
  (scene) => checkReplicas(scene, "ipvlan"),
);
