import { overlayOption } from "../../src/network/drivers/index.ts";
import { needsKernel } from "../support/needs-kernel.ts";
import { lanOverlayTest } from "./lan-overlay-tests.ts";

needsKernel("vxlan", "nftables bridge", "macvlan", "ESP");

lanOverlayTest("ipv4", { [overlayOption.encrypted]: "" });
