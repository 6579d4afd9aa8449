import { mkdtempDisposableSync, realpathSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Controller } from "../../src/index.ts";
import { type DnsTarget, knownName } from "./peer.ts";

/** A weft controller with two sandboxes on a bridge network. */
export interface WeftDnsTarget extends DnsTarget {
  readonly controller: Controller;
}

/** Runs `work` against weft in the given host namespace, then tears everything down. */
export async function withWeft(host: string, work: (peer: WeftDnsTarget) => Promise<void>): Promise<void> {
  using dir = mkdtempDisposableSync(join(realpathSync(tmpdir()), "weft-bench-dns-"));
  const controller = await Controller.open({
    root: join(dir.path, "root"),
    hostNetns: host,
    defaultAddressPools: [{ base: "10.0.0.0/8", size: 24 }],
  });
  try {
    const network = await controller.createNetwork("bridge", "bench");
    await controller.createSandbox(knownName, { endpoints: [{ network }] });
    const client = await controller.createSandbox("client", { endpoints: [{ network }] });
    await work({ name: "weft", netns: client.key, server: "127.0.0.11", controller });
  } finally {
    await controller.purge();
  }
}
