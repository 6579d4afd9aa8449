// Cluster secrets and configs. Managers store them all. A node gets only those that its tasks need, and keeps
// them in memory.
// Start with secrets.ts, then secret-files.ts.
// May import: cluster, api, network/cnm, linux/kernel, core, core/store.

export { HostSecrets } from "./host-secrets.ts";
export { dataTable, loginTable, type SecretKind, secretFeature } from "./records.ts";
export { SecretFile, SecretFiles } from "./secret-files.ts";
export {
  deleteSecret,
  latestSecrets,
  pruneOldVersions,
  putSecret,
  resolveReferences,
  type SecretDeps,
} from "./secrets.ts";
