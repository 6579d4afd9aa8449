import { test } from "node:test";
import { needsKernel } from "../../support/needs-kernel.ts";
import { testBoundPorts } from "./bound-fixture.ts";
import { testMesh } from "./mesh-fixture.ts";

needsKernel("vxlan", "nftables bridge");

test("a service is reachable over TCP and UDP through every host", (t) => testMesh(t, ["tcp", "udp"]));

test("a port bound to specific addresses is reachable only on those addresses", (t) =>
  testBoundPorts(t, ["tcp", "udp"]));
