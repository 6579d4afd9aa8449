// The command line needs these too, and starts sooner without the rest of src/images.

export {
  canonicalName,
  fullName,
  hub,
  type ImageName,
  parseImageName,
  registryOf,
  shortName,
} from "./image-name.ts";
export { findLogin, forgetLogin, saveLogin } from "./logins.ts";
