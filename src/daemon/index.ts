// The daemon: reads the config, wires up the components, and serves the API.
// Start with run-daemon.ts.
// May import: diagnostics, services, services/docker-api, services/exec, services/secrets, engines,
// containers, containers/images, containers/networking, containers/runtime, containers/volumes, policy,
// cluster, api, network/cnm, network/drivers, network/ports, linux/facts, linux/kernel, core, core/store.

export { networkLossWarnings } from "../engines/index.ts";
export { sendUnixDatagram } from "../linux/kernel/index.ts";
export { readConfig } from "./config.ts";
export { stopWithoutDaemon } from "./host-shutdown.ts";
export {
  assertNoForeignFiles,
  checkStore,
  examineHost,
  restoreStore,
} from "./operations/offline-operations.ts";
export { purgeHost } from "./purge.ts";
export { runDaemon } from "./run-daemon.ts";
