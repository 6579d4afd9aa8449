import { test } from "node:test";
import { needsKernel } from "../../support/needs-kernel.ts";
import { testBoundPorts } from "./bound-fixture.ts";
import { testMesh } from "./mesh-fixture.ts";

needsKernel("vxlan", "nftables bridge", "SCTP");

// Also test TCP and UDP: this file often runs in a VM whose older kernel handles the routing mesh rules
// differently.
test("a service is reachable over SCTP, TCP and UDP through every host", (t) =>
  testMesh(t, ["sctp", "tcp", "udp"]));

test("a port bound to specific addresses is reachable only on those addresses", (t) =>
  testBoundPorts(t, ["sctp", "tcp", "udp"]));
