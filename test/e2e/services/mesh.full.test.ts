import { test } from "node:test";
import { needsKernel } from "../../needs-kernel.ts";
import { testBoundPorts } from "./bound-scene.ts";
import { testMesh } from "./mesh-scene.ts";

needsKernel("vxlan", "nftables bridge");

test("a service answers TCP and UDP through all hosts", (t) => testMesh(t, ["tcp", "udp"]));

test("a port at chosen addresses answers there and nowhere else", (t) => testBoundPorts(t, ["tcp", "udp"]));
