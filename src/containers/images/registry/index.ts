// A separate entry point for the CLI, which starts faster without loading the rest of src/containers/images.

export { getFromHelper, helperNamePattern, runHelper, tokenUsername } from "./credential-helper.ts";
export {
  architectureConstraint,
  canonicalName,
  engineImageName,
  fullName,
  hub,
  type ImageName,
  incompleteImageAdvice,
  isMissingTag,
  parseImageName,
  registryOf,
  serverAddress,
  shippedIdOf,
  shippedReference,
  shippedRegistry,
  shippedTag,
  shortName,
} from "./image-name.ts";
export { findLogin, findLogins, helperOf, removeLogin, saveLogin } from "./logins.ts";
