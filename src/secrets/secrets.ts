import { resolve } from "node:path";
import type { SecretCreate, SecretReference } from "../api/index.ts";
import { checkName } from "../cnm/index.ts";
import { type Clock, deepEqual, findByPrefix, type Id, stackLabel, WeftError } from "../core/index.ts";
import type { StoreReader, Transaction } from "../store/index.ts";
import { dataTable, type SecretKind, type SecretRecord, secretTable } from "./records.ts";

/** What a new version needs besides the records. */
export interface SecretParts {
  readonly clock: Pick<Clock, "now">;
  readonly newId: () => Id;
}

/** The most bytes of a secret and of a config. Docker has the same limits. */
const mostBytes = { secret: 500 * 1024, config: 1000 * 1024 } as const;

/** Returns the latest version of each secret, or of each config, by their names. */
export function latestSecrets(reader: StoreReader, kind: SecretKind): readonly SecretRecord[] {
  const versions = secretTable.list(reader).filter((secret) => secret.kind === kind);
  const latest = new Map(
    versions.sort((a, b) => a.version - b.version).map((secret) => [secret.name, secret]),
  );
  return [...latest.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** Finds the latest version of a name, or a version by the beginning of its id. Throws SECRET_NOT_FOUND and AMBIGUOUS_ID. */
export function findSecret(reader: StoreReader, kind: SecretKind, reference: string): SecretRecord {
  const named = latestSecrets(reader, kind).find(({ name }) => name === reference);
  if (named !== undefined) return named;
  const versions = secretTable.list(reader).filter((secret) => secret.kind === kind);
  const id = findByPrefix(
    versions.map((secret) => secret.id),
    reference,
  );
  const found = versions.find((secret) => secret.id === id);
  if (found === undefined) throw notFound(kind, reference);
  return found;
}

function notFound(kind: SecretKind, name: string): WeftError {
  return new WeftError("SECRET_NOT_FOUND", `${kind} ${name} not found: create it with weft ${kind} create`);
}

/**
 * Creates a secret or a config. Only a `stack` can change its own ones: other data then becomes a new version. Throws INVALID_NAME,
 * INVALID_REQUEST and SECRET_EXISTS.
 */
export function putSecret(
  transaction: Transaction,
  { clock, newId }: SecretParts,
  kind: SecretKind,
  { Name: name, Labels, Data }: SecretCreate,
  stack?: string,
): { readonly id: Id; readonly action: "created" | "updated" | "unchanged" } {
  checkName(kind, name);
  checkData(kind, Data);
  const labels = stack === undefined ? Labels : { ...Labels, [stackLabel]: stack };
  const latest = latestSecrets(transaction, kind).find((secret) => secret.name === name);
  if (latest !== undefined && (stack === undefined || latest.labels[stackLabel] !== stack))
    throw new WeftError(
      "SECRET_EXISTS",
      stack === undefined
        ? `${kind} ${name} already exists, and cannot change: choose another name`
        : `it exists, but is no part of stack ${stack}: declare it as external, or give it another name`,
    );
  if (latest !== undefined && dataTable.get(transaction, latest.id) === Data) {
    if (deepEqual(labels, latest.labels)) return { id: latest.id, action: "unchanged" };
    secretTable.put(transaction, latest.id, { ...latest, labels }); // no task sees the labels
    return { id: latest.id, action: "updated" };
  }
  const id = newId();
  secretTable.put(transaction, id, {
    id,
    kind,
    name,
    version: (latest?.version ?? 0) + 1,
    labels,
    created: clock.now(),
  });
  dataTable.put(transaction, id, Data);
  return { id, action: latest === undefined ? "created" : "updated" };
}

function checkData(kind: SecretKind, base64: string): void {
  const data = Buffer.from(base64, "base64");
  if (data.toString("base64") !== base64)
    throw new WeftError("INVALID_REQUEST", `the data of a ${kind} should be in base64`);
  if (data.length === 0 || data.length > mostBytes[kind])
    throw new WeftError(
      "INVALID_REQUEST",
      `a ${kind} should have 1 to ${mostBytes[kind]} bytes, and this one has ${data.length}`,
    );
}

/** Deletes all versions of a name. Throws SECRET_IN_USE if `users` has a service. */
export function deleteSecret(
  transaction: Transaction,
  { kind, name }: SecretRecord,
  users: readonly string[],
): void {
  if (users.length > 0)
    throw new WeftError(
      "SECRET_IN_USE",
      `${kind} ${name} is in use by service ${users.join(", ")}: remove the service, or run weft service update --${kind}-rm ${name} ${users[0]}`,
    );
  deleteVersions(transaction, (secret) => secret.kind === kind && secret.name === name);
}

/** Deletes the versions that have a successor, unless their ids are among the `needed` ones. */
export function forgetOldVersions(
  transaction: Transaction,
  needed: () => ReadonlySet<string | undefined>,
): void {
  const latest = [...latestSecrets(transaction, "secret"), ...latestSecrets(transaction, "config")];
  if (latest.every(({ version }) => version === 1)) return; // the usual case needs no look at the services
  const kept = new Set([...latest.map(({ id }) => id), ...needed()]);
  deleteVersions(transaction, ({ id }) => !kept.has(id));
}

function deleteVersions(transaction: Transaction, goes: (secret: SecretRecord) => boolean): void {
  for (const { id } of secretTable.list(transaction).filter(goes)) {
    secretTable.delete(transaction, id);
    dataTable.delete(transaction, id);
  }
}

/** Returns references with the id of a version, and with an absolute target. Throws SECRET_NOT_FOUND. */
export function resolveReferences(
  reader: StoreReader,
  kind: SecretKind,
  references: readonly SecretReference[],
): SecretReference[] {
  return references.map((reference) => {
    const { Name, Id, Target } = reference;
    // A service may roll back to a secret that its user has removed and created again.
    const secret =
      secretTable.list(reader).find(({ id }) => id === Id) ??
      latestSecrets(reader, kind).find(({ name }) => name === Name);
    if (secret?.kind !== kind || secret.name !== Name) throw notFound(kind, Name);
    return {
      ...reference,
      Id: secret.id,
      Target: resolve(kind === "secret" ? "/run/secrets" : "/", Target || Name),
    };
  });
}
