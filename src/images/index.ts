// The host's images. skopeo fetches and unpacks them, and weft keeps their names and frees their layers.
// Start with images.ts.
// May import: api, runtime, ports, kernel, store, core.

export { ImageHealth, type ImageRecord } from "./image-record.ts";
export { Images, type LocalDocker, type UnusedImage } from "./images.ts";
export * from "./registry/index.ts";
