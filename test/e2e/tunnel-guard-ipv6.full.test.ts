import { needsKernel } from "../support/needs-kernel.ts";
import { tunnelGuardTests } from "./tunnel-guard-tests.ts";

needsKernel("vxlan", "nftables bridge", "macvlan");

tunnelGuardTests("ipv6");
