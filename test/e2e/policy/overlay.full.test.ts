import { test } from "node:test";
import { needsKernel } from "../../needs-kernel.ts";
import { attackOverlay } from "./overlay-attacks.ts";

needsKernel("vxlan", "nftables bridge", "br_netfilter");

test("no frame leaves or enters a closed container through an overlay's tunnel", () => attackOverlay({}));

test("no frame leaves or enters a closed container on an overlay's bridge", () => attackOverlay({}, true));
