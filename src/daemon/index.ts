// The daemon: reads the config, wires up the components, and serves the API.
// Start with run-daemon.ts.
// May import: discovery, channels, services, secrets, explain, engines, networks, containers, images, volumes, cluster, api, runtime, cnm, drivers, ports, facts, kernel, core.

export { networkLossWarnings } from "../engines/index.ts";
export {
  assertNoForeignFiles,
  checkConfig,
  checkStore,
  examineHost,
  restoreStore,
} from "./operations/offline-operations.ts";
export { purgeHost } from "./purge.ts";
export { runDaemon } from "./run-daemon.ts";
