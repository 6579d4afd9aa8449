// These tables are not replicated to workers, which would write them to disk. Nodes fetch what each task
// needs on demand.

import { z } from "zod";
import { AuthConfig } from "../../api/index.ts";
import { type ClusterFeature, ClusterTable } from "../../cluster/index.ts";
import { arrayOf, IdText, mapOf, recordOf } from "../../core/store/index.ts";

/** A config is like a secret, but its data can be read back. Each kind has its own set of names. */
const SecretKind = z.enum(["secret", "config"]);
export type SecretKind = z.infer<typeof SecretKind>;

/** One version of a secret or config. Its data is immutable, so a rollback gets the previous data. */
const SecretRecord = recordOf({
  id: IdText,
  kind: SecretKind,
  name: z.string(),
  /** The version number for this name, starting at 1. */
  version: z.number(),
  labels: mapOf(z.string()),
  /** Unix time in milliseconds. */
  created: z.number(),
});
export type SecretRecord = z.infer<typeof SecretRecord>;

/** Secret and config versions, keyed by ID. */
export const secretTable = new ClusterTable({ name: "secrets", schema: SecretRecord, audience: "managers" });

/** Base64 data, keyed by version ID. Stored separately so that listing does not read it. */
export const dataTable = new ClusterTable({ name: "secret-data", schema: z.string(), audience: "managers" });

/** Registry credentials for pulling a service's images, keyed by service ID. */
export const loginTable = new ClusterTable({
  name: "logins",
  schema: arrayOf(AuthConfig),
  audience: "managers",
});

/** Registers the secret tables with the cluster. Nodes fetch secrets via manager/routes.ts. */
export const secretFeature: ClusterFeature = { tables: [secretTable, dataTable, loginTable] };
