import type { TestHost } from "./test-host.ts";

/** Turns off a host's overlay firewall rules, to show that they are what stops an attack. */
export function disableOverlayGuard({ netns }: TestHost): void {
  const chains = ["fragments", "raw", "spoofed", "input", "forward", "output", "egress"];
  netns.exec("nft", chains.map((chain) => `flush chain inet weft overlay/${chain}`).join("; "));
}
