import { test } from "node:test";
import { needsKernel } from "../../support/needs-kernel.ts";
import { testBoundPorts } from "./bound-fixture.ts";
import { testMesh } from "./mesh-fixture.ts";

needsKernel("vxlan", "nftables bridge", "SCTP");

// This file often runs in the VM, whose older kernel handles the mesh tables differently, so it covers TCP
// and UDP too.
test("a service is reachable over SCTP, TCP and UDP through every host", (t) =>
  testMesh(t, ["sctp", "tcp", "udp"]));

test("a port bound to specific addresses is reachable only on those addresses", (t) =>
  testBoundPorts(t, ["sctp", "tcp", "udp"]));
