// A separate entry point for the CLI, which starts faster without loading the rest of src/containers/images.

export {
  canonicalName,
  engineImageName,
  fullName,
  hub,
  type ImageName,
  parseImageName,
  registryOf,
  shippedIdOf,
  shippedReference,
  shippedRegistry,
  shippedTag,
  shortName,
} from "./image-name.ts";
export { findLogin, removeLogin, saveLogin } from "./logins.ts";
