// Adapters for container engines: Docker's plugin, and the CNI and netavark plugins for Podman and others.
// Start with attachments.ts, where the containers of all engines join a network.
// May import: networks, containers, api, runtime, cnm, ipam, store, core.

export { Attachments } from "./attachments.ts";
export { nameOption, publishOption } from "./docker/messages.ts";
export { EngineApi } from "./engine-api.ts";
export { HostEngines } from "./host-engines.ts";
export { engineFindings } from "./tested-versions.ts";
