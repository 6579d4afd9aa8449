import { once } from "node:events";
import { createServer, type Server } from "node:net";
import { hostname } from "node:os";
import { type Clock, type Jobs, systemClock, systemRandom } from "../../core/index.ts";
import { findPathMtu, type ProbePath } from "../../linux/kernel/index.ts";
import { EtcdProcess, installedEtcd } from "../etcd/etcd-process.ts";
import {
  openSocketTransport,
  type SocketAddress,
  systemTimers,
  type Timers,
  type Transport,
} from "../gossip/index.ts";
import { type ProbeResult, probeHost } from "../liveness/host-probes.ts";
import { listeningSocket } from "../manager/listener.ts";
import { type ManagerServerOptions, serveManager } from "../manager/serve-manager.ts";
import { idleTimeoutMs } from "../protocol.ts";
import { dialManager } from "../rpc/dial.ts";
import { type WireguardNetwork, wireguardNetwork } from "../wireguard/wireguard-network.ts";

/** A node's network I/O. Tests substitute an in-memory implementation. */
export interface NodeNetwork extends WireguardNetwork {
  readonly timers: Timers;
  openTransport(address: SocketAddress): Promise<Transport>;
  /** See {@link findPathMtu}. */
  pathMtu(path: ProbePath, signal: AbortSignal): Promise<number | undefined>;
  /** See {@link probeHost}. */
  probe(to: SocketAddress): Promise<ProbeResult>;
  readonly dial: typeof dialManager;
  /** See {@link serveManager}. */
  serve(options: ManagerServerOptions): ReturnType<typeof serveManager>;
  /** Returns the hostname reported to the cluster. */
  hostname(): string;
  readonly installedEtcd: typeof installedEtcd;
  /** Creates the local etcd process handle without starting it. Data is stored in `dir`. */
  etcd(dir: string, clock: Clock, jobs: Jobs): EtcdProcess;
}

/** The production implementation, backed by real sockets. */
export const socketNetwork: NodeNetwork = {
  ...wireguardNetwork,
  timers: systemTimers,
  openTransport: (bind) => openSocketTransport(bind, listenForGossip),
  pathMtu: (path, signal) => findPathMtu(path, { clock: systemClock, random: systemRandom }, signal),
  probe: probeHost,
  dial: dialManager,
  serve: serveManager,
  hostname,
  installedEtcd,
  etcd: (dir, clock, jobs) => new EtcdProcess(dir, clock, jobs),
};

async function listenForGossip({ address, port }: SocketAddress): Promise<Server> {
  const server = createServer({ noDelay: true });
  server.listen({ fd: listeningSocket(address, port, idleTimeoutMs) });
  await once(server, "listening");
  return server;
}
