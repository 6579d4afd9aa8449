import { needsKernel } from "../../support/needs-kernel.ts";
import { checkReplicas } from "./physical-network.ts";
import { clusterTests } from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge", "ipvlan");

const clusterTest = clusterTests();

clusterTest("each replica on an ipvlan network gets its own address, reachable from the LAN", (fixture) =>
  checkReplicas(fixture, "ipvlan"),
);
