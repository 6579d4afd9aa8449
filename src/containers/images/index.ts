// Local image store. skopeo fetches and unpacks images; weft tracks their names and deletes unused layers.
// Start with images.ts.
// May import: containers/runtime, api, network/ports, linux/kernel, core, core/store.

export { ImageHealth, ImagePorts, type ImageRecord, ImageVolumes, imageTable } from "./image-record.ts";
export {
  type ExportedImage,
  Images,
  type LocalDocker,
  type UnusedImage,
} from "./images.ts";
export { type NodeHelpers, withNodeLogin } from "./node-login.ts";
export * from "./registry/index.ts";
export { faultIn, faultOf, isOutage, type RegistryFault, withRetries } from "./registry-faults.ts";
export { type ImageArchive, type ShippedArchive, sharedLayerCount } from "./shipped-archive.ts";
export { checkFreeSpace, parseConfiguration, whileSpaceLasts } from "./unpack.ts";
