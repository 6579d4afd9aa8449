import { fileURLToPath } from "node:url";
import type { TestNetns } from "../../test/support/netns-fixture.ts";
import { printed } from "../../test/support/peers/programs.ts";
import type { DnsTarget } from "./peer.ts";

/**
 * Runs `work` against a server that sends a fixed reply. This shows how fast a Node.js DNS server can be at
 * best.
 */
export async function withEcho(host: TestNetns, work: (peer: DnsTarget) => Promise<void>): Promise<void> {
  const program = fileURLToPath(new URL("./echo-server.ts", import.meta.url));
  const child = host.start(process.execPath, [program], { stdio: ["ignore", "pipe", "inherit"] });
  await printed(child, "ready", 10_000);
  await work({ name: "bare node:dgram echo", netns: host.path, server: "127.0.0.1" });
}
