import type { TestNetns } from "../../test/support/netns-fixture.ts";
import { newestDockerClient } from "../../test/support/peers/docker-releases.ts";
import { type Dockerd, withDockerd } from "../../test/support/peers/dockerd.ts";
import { client, network, type OverlayHosts, plugHost, server, underlayOf } from "./hosts.ts";

/** Runs `work` with a two-node Docker swarm, on hosts numbered `first` and `first + 1`. */
export async function withDockerHosts(
  wires: TestNetns,
  [one, two]: readonly [TestNetns, TestNetns],
  first: number,
  work: (hosts: OverlayHosts) => Promise<void>,
): Promise<void> {
  plugHost(wires, one, first);
  plugHost(wires, two, first + 1);
  await withDockerd(one.path, {}, (manager) =>
    withDockerd(two.path, {}, async (worker) => {
      await formSwarm(manager, [worker], first);
      const overlay = { Name: network, Driver: "overlay", Attachable: true };
      await manager.engine.api.post("/networks/create", overlay);
      await work(await runContainers(manager, worker));
    }),
  );
}

/** Forms a swarm from Docker Engines whose hosts are numbered consecutively from `first`. */
export async function formSwarm(manager: Dockerd, workers: readonly Dockerd[], first: number): Promise<void> {
  const addrsOf = (number: number) => {
    const { ipv4 } = underlayOf(number);
    return { ListenAddr: `${ipv4}:2377`, AdvertiseAddr: ipv4 };
  };
  const addrs = addrsOf(first);
  await manager.engine.api.post("/swarm/init", addrs);
  const { JoinTokens } = await manager.engine.api.get<SwarmInspect>("/swarm");
  const join = { RemoteAddrs: [addrs.ListenAddr], JoinToken: JoinTokens.Worker };
  for (const [at, worker] of workers.entries())
    await worker.engine.api.post("/swarm/join", { ...addrsOf(first + 1 + at), ...join });
}

interface SwarmInspect {
  readonly JoinTokens: { readonly Worker: string };
}

async function runContainers(one: Dockerd, two: Dockerd): Promise<OverlayHosts> {
  await one.engine.run({ name: server, network });
  const clientBox = await two.engine.run({ name: client, network });
  const docker = [newestDockerClient(), "-H", `unix://${one.socketPath}`] as const;
  const run = [...docker, "run", "-d", "--network", network, "--name"] as const;
  return {
    version: await one.engine.version(),
    clientNetns: await two.netnsOf(clientBox),
    commands: {
      run: (name) => [...run, name, "busybox", "sleep", "1000000"],
      remove: (name) => [...docker, "rm", "-f", name],
    },
  };
}
