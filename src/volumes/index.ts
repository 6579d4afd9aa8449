// Named volumes: directories that outlive containers, or filesystems that weft mounts on demand.
// Start with volumes.ts.
// May import: api, runtime, cnm, kernel, store, core.

export { checkVolume } from "./volume-mount.ts";
export { Volumes, volumeFilter } from "./volumes.ts";
