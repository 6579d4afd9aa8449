// Child process for bench/gossip.ts. Joins the cluster and reports its CPU usage and traffic.

import { once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import {
  Keyring,
  Membership,
  openSocketTransport,
  type SocketAddress,
  systemTimers,
} from "../src/cluster/gossip/index.ts";
import { parseAddress, systemRandom } from "../src/core/index.ts";

/** Configuration sent by the parent process. */
export interface IdleConfig {
  readonly join: SocketAddress;
  /** Base64-encoded gossip key. */
  readonly key: string;
  /** Expected cluster size. */
  readonly nodes: number;
  readonly settleMs: number;
  readonly measureMs: number;
}

/** The node's resource usage while the cluster is idle. */
export interface IdleUsage {
  readonly corePercent: number;
  readonly sentPerSecond: number;
  readonly receivedPerSecond: number;
}

const [config] = (await once(process, "message")) as [IdleConfig]; // sent by bench/gossip.ts
const transport = await openSocketTransport({ bind: { address: parseAddress("127.0.0.1"), port: 0 } });
const log = { warn: () => {}, info: () => {} };
const node = new Membership({
  name: "measured",
  transport,
  environment: { timers: systemTimers, random: systemRandom, log },
  keyring: new Keyring([Buffer.from(config.key, "base64")]),
});
node.start();
await node.join([config.join]);
await delay(config.settleMs);
const before = { ...node.counters };
const cpu = process.cpuUsage();
const start = performance.now();
await delay(config.measureMs);
const seconds = (performance.now() - start) / 1000;
const used = process.cpuUsage(cpu);
if (node.members().length !== config.nodes)
  throw new Error(`node sees ${node.members().length} of ${config.nodes} members`);
const usage: IdleUsage = {
  corePercent: (100 * (used.user + used.system)) / 1e6 / seconds,
  sentPerSecond: (node.counters.bytesSent - before.bytesSent) / seconds,
  receivedPerSecond: (node.counters.bytesReceived - before.bytesReceived) / seconds,
};
process.send?.(usage);
await node.close();
process.disconnect();
