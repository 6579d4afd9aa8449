// The cluster's secrets and configs. Managers keep them, and a node has in memory those that its tasks need.
// Start with secrets.ts, then secret-files.ts.
// May import: cluster, api, cnm, kernel, store, core.

export { HostSecrets } from "./host-secrets.ts";
export { dataTable, loginTable, type SecretKind, secretFeature } from "./records.ts";
export { SecretFile, SecretFiles } from "./secret-files.ts";
export {
  deleteSecret,
  forgetOldVersions,
  latestSecrets,
  putSecret,
  resolveReferences,
  type SecretParts,
} from "./secrets.ts";
