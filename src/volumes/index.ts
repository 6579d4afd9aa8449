// The host's named volumes: folders that outlive containers, or file systems that weft mounts for them.
// Start with volumes.ts.
// May import: api, runtime, cnm, kernel, store, core.

export { checkVolume } from "./volume-mount.ts";
export { Volumes, volumeFilter } from "./volumes.ts";
