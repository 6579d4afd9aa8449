// Builds the storage records from volume bindings, replica data and volume claims. Approved sharing is dropped,
// because history is no longer consent.

import { resolve } from "node:path";
import { z } from "zod";
import { compact } from "../../core/index.ts";
import { encodeKey, type Transaction } from "../../core/store/index.ts";
import { type AnyRecord, recordsIn } from "../records.ts";

const Holder = z.object({ id: z.string(), hostname: z.string() });
type Holder = z.infer<typeof Holder>;
const Replica = z.object({
  service: z.string(),
  slot: z.number(),
  node: Holder,
  changed: z.number().default(0),
});

export const Binding = Replica.extend({
  volume: z.string(),
  supersededBy: Holder.optional(),
  directory: z.string().optional(),
});
type Binding = z.infer<typeof Binding>;

export const ReplicaData = Replica.extend({
  target: z.string(),
  source: z.string(),
  project: z.string().optional(),
  isShared: z.literal(true).optional(),
  stack: z.string().optional(),
});
type ReplicaData = z.infer<typeof ReplicaData>;

const Claims = z.array(z.object({ node: z.string(), content: z.string(), created: z.number().optional() }));

interface StorageRecord extends AnyRecord {
  readonly node: Holder;
  readonly state: string;
  readonly changed: number;
  readonly users: readonly object[];
}

/** The paths that aren't storage in format 5. */
export const systemDirectory =
  /^\/($|(dev|proc|sys|(usr\/)?lib\/modules|tmp|var\/log|(var\/)?run(?!\/media))(\/|$))/;

const oldTables = [
  "volume-bindings/",
  "indexes/volume-bindings/",
  "replica-data/",
  "volume-claims/",
  "shared-storage/",
];

/** `unpinned` names the services whose host directories aren't storage. */
export function migrateStorage(
  transaction: Transaction,
  {
    unpinned = [],
    onlyNode,
  }: { readonly unpinned?: readonly string[]; readonly onlyNode?: string | undefined },
): void {
  const data = [...recordsIn(transaction, "replica-data/", ReplicaData).values()].filter(
    ({ service, source, isShared }) => !source.startsWith("/") || isShared || !unpinned.includes(service),
  );
  const bindings = [...recordsIn(transaction, "volume-bindings/", Binding).values()];
  const records = recordsFrom(bindings, data);

  const nodes = recordsIn(transaction, "nodes/", Holder);
  for (const [key, claims] of recordsIn(transaction, "volume-claims/", Claims)) {
    const source = key.slice("volume-claims/".length);
    const bound = bindings.filter(({ volume }) => volume === source);
    // A released copy must not look older than its node's saved record, which a restore would then prefer.
    const changed = Math.max(0, ...bound.map((binding) => binding.changed));
    for (const { node: id, content, created } of claims) {
      const node = nodes.get(`nodes/${id}`);
      if (node === undefined || records.has(`${id}/${source}`)) continue;
      const record = { source, node, users: [], changed };
      if (content === "released")
        records.set(`${id}/${source}`, { ...record, state: content, ...compact({ created }) });
      else if (bound.length === 0 && (content === "data" || content === "network"))
        records.set(`${id}/${source}`, {
          ...record,
          state: "planned",
          ...(content === "network" && { isShared: true }),
        });
    }
  }

  for (const prefix of oldTables)
    for (const { key } of [...transaction.range(prefix)]) transaction.delete(key);
  for (const [key, record] of records)
    if (onlyNode === undefined || record.node.id === onlyNode)
      transaction.put(`storage/${encodeKey(key)}`, record);
}

/** Returns the records by key. */
export function recordsFrom(
  bindings: readonly Binding[],
  data: readonly ReplicaData[],
): Map<string, StorageRecord> {
  const records = new Map<string, StorageRecord>();
  const add = (source: string, node: Holder, changed: number, user: object, fields: object) => {
    const known = records.get(`${node.id}/${source}`);
    records.set(`${node.id}/${source}`, {
      state: "current",
      ...known,
      ...compact(fields),
      source,
      node,
      changed: Math.max(changed, known?.changed ?? 0),
      users: [...(known?.users ?? []), compact(user)],
    });
  };
  const isSame = (binding: Binding, one: ReplicaData) =>
    binding.service === one.service && binding.slot === one.slot && binding.volume === one.source;

  for (const binding of bindings) {
    const { volume, service, slot, node, changed, directory, supersededBy } = binding;
    const written = data.filter((one) => isSame(binding, one));
    // Without replica data, the operator had abandoned the volume.
    const unwritten = directory === undefined ? { target: "", isFormer: true } : { target: directory };
    for (const own of written.length > 0
      ? written.map(({ target, stack }) => ({ target, stack }))
      : [unwritten]) {
      const [user, state] = [{ service, slot, ...own }, supersededBy && "disputed"];
      add(volume, node, supersededBy ? 0 : changed, user, { directory, state });
      if (supersededBy) add(volume, supersededBy, changed, user, { directory, state });
    }
  }
  for (const one of data.filter((each) => !bindings.some((binding) => isSame(binding, each)))) {
    const { service, slot, target, stack, node, changed, project } = one;
    const isPath = one.source.startsWith("/");
    const source = isPath ? resolve(one.source) : one.source;
    if (isPath && project === undefined && systemDirectory.test(source)) continue;
    // A replica's local volume has a binding, so a volume without any is on the network.
    const isNetwork = !isPath && slot > 0 && !bindings.some(({ volume }) => volume === source);
    const isShared = one.isShared ?? (isNetwork || undefined);
    add(source, node, changed, { service, slot, target, stack }, { isShared, volume: project });
  }
  return records;
}
