import { test } from "node:test";
import { needsKernel } from "../../support/needs-kernel.ts";
import { attackOverlay } from "./overlay-attacks.ts";

needsKernel("vxlan", "nftables bridge", "br_netfilter");

test("crafted frames cannot bypass policies between overlay containers on different hosts", () =>
  attackOverlay({}));

test("crafted frames cannot bypass policies between overlay containers on the same host", () =>
  attackOverlay({}, true));
