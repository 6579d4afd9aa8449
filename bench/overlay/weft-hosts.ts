import { weftProgram } from "../../test/cli/weft-program.ts";
import { idleCommand } from "../../test/e2e/daemon/load.ts";
import { type TestDaemon, withDaemon } from "../../test/e2e/daemon/test-daemon.ts";
import type { TestNetns } from "../../test/support/netns-fixture.ts";
import { client, network, type OverlayHosts, plugHost, server, underlayOf } from "./hosts.ts";

/** Runs `work` with a weft cluster on hosts `first` and `first + 1`. */
export async function withWeftHosts(
  wires: TestNetns,
  first: number,
  work: (hosts: OverlayHosts) => Promise<void>,
): Promise<void> {
  const withHost = (number: number, then: (daemon: TestDaemon) => Promise<void>) =>
    withDaemon(then, { prepare: ({ netns }) => plugHost(wires, netns, number) });
  await withHost(first, (one) =>
    withHost(first + 1, async (two) => {
      const { ipv4 } = underlayOf(first);
      await one.ok("cluster", "init", "--advertise-addr", ipv4, "--wireguard=false");
      const token = await one.ok("cluster", "join-token", "worker", "-q");
      await two.ok("cluster", "join", "--token", token, ipv4);
      await one.ok("network", "create", "-d", "overlay", network);
      await work(await runContainers(one, two));
      await two.ok("rm", "-f", client);
      await one.ok("rm", "-f", server);
      await two.ok("cluster", "leave");
      await one.ok("cluster", "leave", "--force");
    }),
  );
}

async function runContainers(one: TestDaemon, two: TestDaemon): Promise<OverlayHosts> {
  const run = (name: string) => [
    "run",
    "-d",
    "--network",
    network,
    "--name",
    name,
    "--rootfs",
    "/",
    ...idleCommand,
  ];
  await one.ok(...run(server));
  await two.ok(...run(client));
  const clientInfo = await two.client.container(client);
  const weft = [process.execPath, weftProgram, "-H", one.socketPath] as const;
  return {
    version: await one.ok("version", "--format", "{{.Client.Version}}"),
    clientNetns: clientInfo.SandboxKey,
    commands: {
      run: (name) => [...weft, ...run(name)],
      remove: (name) => [...weft, "rm", "-f", name],
    },
  };
}
