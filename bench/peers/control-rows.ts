import { runProgram, startServer } from "../../test/support/peers/programs.ts";
import type { TrafficPath } from "./lan.ts";
import type { BenchHosts, BenchPeer, PeerSandbox } from "./peer.ts";
import { type ComparisonRow, type Contestant, Samples } from "./row.ts";

/**
 * Times network operations on each implementation in turn. Switching implementations leaves caches cold, so
 * each measurement is preceded by an untimed run.
 */
export async function networkRows(hosts: BenchHosts, rounds: number): Promise<readonly ComparisonRow[]> {
  const samples = {
    create: new Samples("create a bridge network", "ms"),
    connect: new Samples("connect a running container to it", "ms"),
    disconnect: teardownSamples("disconnect it"),
    remove: teardownSamples("delete the network"),
  };
  const sandboxes = new Map<Contestant, PeerSandbox>();
  for (const [who, { peer }] of hosts)
    sandboxes.set(who, await peer.startContainer("running", await peer.createNetwork("home")));
  for (let round = 0; round < rounds; round++)
    for (const [who, { peer }] of hosts) {
      const sandbox = sandboxes.get(who);
      if (sandbox === undefined) throw new Error(`${who} has no sandbox`);
      await timeLifecycle(peer, sandbox, "warm");
      const times = await timeLifecycle(peer, sandbox, "net");
      samples.create.add(who, times.create);
      samples.connect.add(who, times.connect);
      samples.disconnect.add(who, times.disconnect);
      samples.remove.add(who, times.remove);
    }
  for (const [who, { peer }] of hosts) {
    await sandboxes.get(who)?.delete();
    await peer.settled();
  }
  return [
    samples.create.row(),
    samples.connect.row(),
    ...samples.disconnect.rows(),
    ...samples.remove.rows(),
  ];
}

/** Time in ms until the call returns, and until background teardown finishes. */
interface TeardownTime {
  readonly returned: number;
  readonly complete: number;
}

async function timeLifecycle(peer: BenchPeer, sandbox: PeerSandbox, name: string) {
  const [network, create] = await timedResult(() => peer.createNetwork(name));
  const [connection, connect] = await timedResult(() => sandbox.connect(network));
  const disconnect = await timedRemoval(peer, () => connection.disconnect());
  const remove = await timedRemoval(peer, () => network.delete());
  return { create, connect, disconnect, remove };
}

async function timedRemoval(peer: BenchPeer, work: () => Promise<void>): Promise<TeardownTime> {
  const start = performance.now();
  await work();
  const returned = performance.now() - start;
  await peer.settled();
  return { returned, complete: performance.now() - start };
}

/** Returns the result of `work` and its duration in ms. */
async function timedResult<T>(work: () => Promise<T>): Promise<readonly [T, number]> {
  const start = performance.now();
  const result = await work();
  return [result, performance.now() - start];
}

function teardownSamples(work: string) {
  const returned = new Samples(`${work}, until the call returns`, "ms");
  const complete = new Samples(`${work}, total time`, "ms");
  return {
    add: (who: Contestant, time: TeardownTime) => {
      returned.add(who, time.returned);
      complete.add(who, time.complete);
    },
    rows: () => [returned.row(), complete.row()],
  };
}

const hundredPorts = ["8000-8099:8000-8099"];

/** How long to sample each implementation per round. At least one sample is always taken. */
const sampleMs = 2000;

/** Warm-up time per implementation, to let JIT compilation finish and caches fill. */
const warmUpMs = 3000;

/**
 * Measures how much longer a container takes to start when it publishes 100 ports. The first start with ports
 * is a cold start, so it is reported separately.
 */
export async function portRows(hosts: BenchHosts, rounds: number): Promise<readonly ComparisonRow[]> {
  const without = new Samples("start a container (weft: create a sandbox)", "ms");
  const withPorts = new Samples("  with 100 published ports", "ms");
  const difference = new Samples("overhead of publishing 100 ports", "ms");
  const first = new Samples("cold start with 100 published ports", "ms");
  for (const [who, { peer, path }] of hosts) {
    await peer.createNetwork("ports");
    first.add(who, await verifiedStart(peer, path));
    await warmUp(peer);
  }
  for (let round = 0; round < rounds; round++)
    for (const [who, { peer }] of hosts) {
      await startTime(peer, "warm", []);
      await startTime(peer, "warm", hundredPorts);
      const end = performance.now() + sampleMs;
      do {
        const plain = await startTime(peer, "plain", []);
        const published = await startTime(peer, "published", hundredPorts);
        without.add(who, plain);
        withPorts.add(who, published);
        difference.add(who, published - plain);
      } while (performance.now() < end);
    }
  return [first.row(), without.row(), withPorts.row(), difference.row()];
}

/** Keeps starting containers for `warmUpMs`, including at least one with ports and one without. */
async function warmUp(peer: BenchPeer): Promise<void> {
  const end = performance.now() + warmUpMs;
  do {
    await startTime(peer, "warm", []);
    await startTime(peer, "warm", hundredPorts);
  } while (performance.now() < end);
}

async function startTime(peer: BenchPeer, name: string, ports: readonly string[]): Promise<number> {
  const [sandbox, time] = await timedResult(() => peer.startContainer(name, { name: "ports" }, ports));
  await sandbox.delete();
  await peer.settled();
  return time;
}

/** Times a container start in ms, and verifies that its last published port actually works. */
async function verifiedStart(peer: BenchPeer, path: TrafficPath): Promise<number> {
  const [sandbox, time] = await timedResult(() =>
    peer.startContainer("checked", { name: "ports" }, hundredPorts),
  );
  await assertReachable(path, await sandbox.netns(), 8099);
  await sandbox.delete();
  await peer.settled();
  return time;
}

/** Starts a web server on `port` in `netns`, and throws if the client can't reach it. */
async function assertReachable({ client, address }: TrafficPath, netns: string, port: number): Promise<void> {
  const script = `http.createServer((_, response) => response.end()).listen(${port}, () => console.log("ready"))`;
  const server = await startServer(netns, process.execPath, ["--eval", script], "ready");
  try {
    await runProgram(client, "busybox", ["wget", "-qO-", `http://${address}:${port}/`]);
  } finally {
    await server.stop();
  }
}
