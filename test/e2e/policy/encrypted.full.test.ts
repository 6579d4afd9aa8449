import { test } from "node:test";
import { overlayOption } from "../../../src/drivers/index.ts";
import { needsKernel } from "../../needs-kernel.ts";
import { attackOverlay } from "./overlay-attacks.ts";

needsKernel("vxlan", "nftables bridge", "br_netfilter", "ESP");

test("no frame leaves or enters a closed container on an encrypted network", () =>
  attackOverlay({ [overlayOption.encrypted]: "" }));
