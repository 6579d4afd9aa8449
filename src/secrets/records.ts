// No node gets a copy of these tables, because a node writes its copies to its disk. It asks for what a task needs.

import { z } from "zod";
import { AuthConfig } from "../api/index.ts";
import { type ClusterFeature, ClusterTable } from "../cluster/index.ts";
import { arrayOf, IdText, mapOf, recordOf } from "../store/index.ts";

/** A config is a secret whose data users can read again. Both kinds have their own names. */
const SecretKind = z.enum(["secret", "config"]);
export type SecretKind = z.infer<typeof SecretKind>;

/** One version of a secret or a config. It never changes, so a rollback gets the former data. */
const SecretRecord = recordOf({
  id: IdText,
  kind: SecretKind,
  name: z.string(),
  /** Counts the versions of this name from 1. */
  version: z.number(),
  labels: mapOf(z.string()),
  /** In ms since 1970. */
  created: z.number(),
});
export type SecretRecord = z.infer<typeof SecretRecord>;

/** The versions by their ids. */
export const secretTable = new ClusterTable({ name: "secrets", schema: SecretRecord, audience: "managers" });

/** The data of each version in base64, by its id. Lists do not read it. */
export const dataTable = new ClusterTable({ name: "secret-data", schema: z.string(), audience: "managers" });

/** The logins with which the nodes pull a service's images, by the service's id. */
export const loginTable = new ClusterTable({
  name: "logins",
  schema: arrayOf(AuthConfig),
  audience: "managers",
});

/** What secrets add to a cluster. The services have the route to them, because only a task entitles a node to a secret. */
export const secretFeature: ClusterFeature = { tables: [secretTable, dataTable, loginTable] };
