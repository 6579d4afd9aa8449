import { test } from "node:test";
import { needsKernel } from "../../needs-kernel.ts";
import { testBoundPorts } from "./bound-scene.ts";
import { testMesh } from "./mesh-scene.ts";

needsKernel("vxlan", "nftables bridge", "SCTP");

// This file often runs in the guest. Its older kernel treats the mesh's tables differently, so TCP and UDP run there too.
test("a service answers SCTP, TCP and UDP through all hosts", (t) => testMesh(t, ["sctp", "tcp", "udp"]));

test("a port at chosen addresses answers there and nowhere else", (t) =>
  testBoundPorts(t, ["sctp", "tcp", "udp"]));
