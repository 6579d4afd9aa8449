// Container engine adapters: the Docker plugin, and the CNI and netavark plugins for Podman and others.
// Start with attachments.ts, where the containers of all engines join a network.
// May import: containers, containers/images, containers/networking, api, network/cnm, network/ipam,
// network/ports, core, core/store.

export { Attachments } from "./attachments.ts";
export { DockerImages } from "./docker/docker-images.ts";
export { networkTable as dockerNetworkTable } from "./docker/docker-networks.ts";
export { nameOption, publishOption } from "./docker/messages.ts";
export { EngineApi } from "./engine-api.ts";
export {
  EngineArgs,
  findContainer,
  inspectContainer,
  listContainers,
  writableLayerBytes,
} from "./engine-containers.ts";
export { digestViaDocker } from "./engine-images.ts";
export { engineMounts } from "./engine-mounts.ts";
export { EngineTaskImages, pulledTable } from "./engine-task-images.ts";
export { engineImageSizes, enginePublishers, nativeNetworks, type Publisher } from "./engine-usage.ts";
export { EngineVolume, EngineVolumes, engineWriters } from "./engine-writers.ts";
export { engineTable, HostEngines } from "./host-engines.ts";
export { disconnectUsers, networkLossWarnings } from "./network-users.ts";
export { engineFindings, unaddedEngineFindings } from "./tested-versions.ts";
