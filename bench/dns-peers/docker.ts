import { withDockerd } from "../../test/support/peers/dockerd.ts";
import { type DnsTarget, knownName } from "./peer.ts";

/** Runs `work` against Docker's embedded DNS server, with two containers on a user-defined network. */
export async function withDocker(host: string, work: (peer: DnsTarget) => Promise<void>): Promise<void> {
  await withDockerd(host, {}, async (dockerd) => {
    const { engine } = dockerd;
    await engine.createNetwork({ name: "bench" });
    await engine.run({ name: knownName, network: "bench" });
    const client = await engine.run({ name: "client", network: "bench" });
    const name = `Docker ${await engine.version()}`;
    await work({ name, netns: await dockerd.netnsOf(client), server: "127.0.0.11" });
  });
}
