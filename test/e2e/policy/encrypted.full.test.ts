import { test } from "node:test";
import { overlayOption } from "../../../src/network/drivers/index.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { attackOverlay } from "./overlay-attacks.ts";

needsKernel("vxlan", "nftables bridge", "br_netfilter", "ESP");

test("crafted frames cannot bypass ingress or egress policies on an encrypted overlay", () =>
  attackOverlay({ [overlayOption.encrypted]: "" }));
