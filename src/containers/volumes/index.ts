// Named volumes: directories that outlive containers, or filesystems that weft mounts on demand.
// Start with volumes.ts.
// May import: containers/runtime, api, network/cnm, linux/kernel, core, core/store.

export { holdsFile, moveVolume } from "./volume-data.ts";
export { assertSpace, VolumeFiles } from "./volume-files.ts";
export { checkVolume } from "./volume-mount.ts";
export { assertUnreserved, isStagingVolume, Volumes, volumeFilter, volumeTable } from "./volumes.ts";
