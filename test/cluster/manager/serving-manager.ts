// Manager process for the crash test. Stores its state in the given directory and prints its port.

import { writeSync } from "node:fs";
import { Manager } from "../../../src/cluster/manager/manager.ts";
import { serveManager } from "../../../src/cluster/manager/serve-manager.ts";
import { clusterIn } from "../../../src/cluster/records/cluster-records.ts";
import { systemClock, systemRandom } from "../../../src/core/index.ts";
import { LmdbStore } from "../../../src/core/store/index.ts";
import { serviceFeature } from "../../../src/services/index.ts";
import { newNode } from "../certificates/cluster-fixture.ts";
import { front } from "./manager-fixture.ts";

const store = await LmdbStore.open({ path: process.argv[2] ?? "", schema: { version: 1, migrations: [] } });
const manager = new Manager(store, systemClock, systemRandom, [serviceFeature]);
if (store.revision === 0) {
  await manager.create({ pools: [], dataPort: 4789, gossipPort: 7946 });
  await manager.createNetwork(front);
}
const { cas } = clusterIn(store);
const { port } = await serveManager({
  manager,
  credentials: await newNode(cas.keys[0], "manager"),
  host: "127.0.0.1",
  port: 0,
  quorum: () => new AbortController().signal,
  leader: () => undefined,
  log: { warn: () => {}, error: () => {} },
});
writeSync(1, `${port}\n`);
