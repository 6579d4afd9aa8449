// Cluster secrets and configs. Managers store them, and each node keeps only those its tasks need, in memory.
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
