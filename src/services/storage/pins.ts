// Says where a replica's storage is, from the records alone. The scheduler follows these answers, and the rules make
// sure that they lead to the right files.

import { resolve } from "node:path";
import { isGlobal } from "../../api/index.ts";
import { type NodeRecord, nodeTable, uniqueNameOf } from "../../cluster/index.ts";
import type { Id } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { matches } from "../model/constraints.ts";
import { fillForSlot } from "../model/placeholders.ts";
import { serviceTable } from "../model/records.ts";
import {
  anonymousTargets,
  declaredSlotVolumes,
  isPath,
  isStorage,
  keepsVolumes,
  normalized,
  projectOf,
  type Service,
  type StorageUse,
  slotsOf,
  slotVolume,
  storageUses,
  volumeKind,
} from "./mounts.ts";
import {
  type Holder,
  isCurrent,
  isPerNode,
  readStorage,
  type StorageMap,
  type StorageRecord,
  type StorageUser,
  type StorageWrites,
} from "./record.ts";

/** The storage records, and the services and nodes that they name. */
export interface StorageView {
  readonly storage: StorageMap;
  serviceNamed(name: string): Service | undefined;
  node(id: Id): NodeRecord | undefined;
}

/** Reads the records when they are first needed. `writes` has the changes that were made to them. */
export function viewOf(reader: StoreReader): StorageView & { readonly writes: StorageWrites } {
  let storage: StorageMap | undefined;
  return {
    get storage() {
      storage ??= readStorage(reader);
      return storage;
    },
    get writes() {
      return storage?.writes ?? new Map();
    },
    serviceNamed: (name) => serviceTable.find(reader, "name", name.toLowerCase())[0],
    node: (id) => nodeTable.get(reader, id),
  };
}

/** Storage that a replica must have. It can run on the node of any of `copies`, which is never empty. */
export interface Pin {
  readonly source: string;
  readonly copies: readonly StorageRecord[];
}

/** Lists what ties a replica to a node. */
export function pinsOf(view: StorageView, service: Service, slot: number): readonly Pin[] {
  if (isGlobal(service.spec)) return [];
  const project = projectOf(service.spec)?.Volume;
  const pins = [
    ...storageUses(service, slot).map((use, at) => copiesFor(view, service, slot, use, at)),
    project === undefined ? [] : view.storage.copiesOf(project).filter(isCurrent),
    ...anonymousCopies(view, service, slot).map((record) => [record]),
    ...declaredSlotVolumes(service, slot).map((name) =>
      view.storage.copiesOf(name).filter(({ state, users }) => state !== "released" && users.length === 0),
    ),
  ];
  return pins.flatMap((copies) => (copies[0] === undefined ? [] : { source: copies[0].source, copies }));
}

/** Returns the copies that would do for the replica's storage at index `at`, or none if any node would. */
function copiesFor(
  view: StorageView,
  service: Service,
  slot: number,
  { source, mount }: StorageUse,
  at: number,
): readonly StorageRecord[] {
  // The name may depend on the node.
  const own = view.storage
    .usedBy(service.spec.Name)
    .filter(({ user }) => user.slot === slot)
    .map(({ record }) => record)
    .filter((record) => storageUses(service, slot, record.node)[at]?.source === record.source);
  const all = decidingCopies(view, source, !mount.ReadOnly).filter(({ state }) => state !== "released");
  const bestFirst = [
    own.filter((record) => !isPath(source) || !mount.ReadOnly || isWritten(view, record)),
    all.filter((record) => isCurrent(record) && !isPerNode(record)),
    all.filter(({ state }) => state === "planned"),
    all,
  ];
  const copies = bestFirst.find(({ length }) => length > 0) ?? [];
  if (!copies.some(({ isShared }) => isShared)) return isStorage(mount, service.spec.Failover) ? copies : [];
  // Only some nodes may have a network volume that the service can't create.
  return isPath(source) || volumeKind(mount.Volume) === "network" ? [] : all;
}

/**
 * Returns the copies that decide where a mount of `source` belongs. A directory decides for its readers, and for the
 * paths above and below it, only while a service writes to it.
 */
export function decidingCopies(
  view: StorageView,
  source: string,
  isWriter: boolean,
): readonly StorageRecord[] {
  return view.storage
    .overlapping(source)
    .filter((record) => !isPath(source) || (isWriter && record.source === source) || isWritten(view, record));
}

/** Whether a replicated service writes to a copy, or is about to. */
function isWritten(view: StorageView, record: StorageRecord): boolean {
  const writes = ({ service: name, slot }: StorageUser) => {
    const service = view.serviceNamed(name);
    const uses = service === undefined || slot === 0 ? [] : storageUses(service, slot, record.node);
    return uses.some(({ source, mount }) => source === record.source && !mount.ReadOnly);
  };
  return record.state === "planned" || record.users.some(writes);
}

/** Returns a replica's anonymous volumes that hold files. */
export function anonymousCopies(
  { storage }: StorageView,
  service: Service,
  slot: number,
): readonly StorageRecord[] {
  return storage
    .usedBy(service.spec.Name)
    .filter(({ user }) => user.slot === slot && !user.isFormer)
    .filter(({ record, user }) => isAnonymous(record, user) && mountsCopy(service, record, user))
    .map(({ record }) => record);
}

export function isAnonymous({ source }: StorageRecord, { service, slot, target }: StorageUser): boolean {
  return source === slotVolume(service, slot, target);
}

/**
 * Whether a service mounts a copy where `user` had it, if only read-only. `declared` lists the image's `VOLUME`
 * paths. Without it, the image is assumed to still declare an anonymous volume's path.
 */
export function mountsCopy(
  service: Service,
  record: StorageRecord,
  user: StorageUser,
  declared: readonly string[] = [user.target],
): boolean {
  const { Name, Container } = service.spec;
  const { slot, target } = user;
  const isOwnVolume = Name === user.service && keepsVolumes(service.spec) && isAnonymous(record, user);
  if (isOwnVolume && anonymousTargets(Container.Command.Mounts, declared).includes(target)) return true;
  const sources = [record.source, record.volume];
  return Container.Command.Mounts.some(
    ({ Source, Target }) =>
      resolve("/", Target) === target &&
      sources.includes(normalized(fillForSlot(Source, service, slot, record.node))),
  );
}

export function isOn({ copies }: Pin, node: Id): boolean {
  return copies.some((copy) => copy.node.id === node);
}

/** Returns the name by which commands accept a node, even if it was removed. */
export function nameOf(view: Pick<StorageView, "node">, { id, hostname }: Holder): string {
  const node = view.node(id);
  return node === undefined ? hostname : uniqueNameOf(node);
}

/** Returns those of `nodes` that the scheduler has to choose from for a slot, given its constraints and its storage. */
export function possibleNodes(
  view: StorageView,
  nodes: readonly NodeRecord[],
  service: Service,
  slot: number,
): readonly NodeRecord[] {
  const pins = pinsOf(view, service, slot);
  const possible = nodes.filter(
    (node) => matches(node, service.spec.Constraints) && pins.every((pin) => isOn(pin, node.id)),
  );
  const active = possible.filter(({ availability }) => availability === "active");
  return active.length > 0 ? active : possible; // the task waits for them
}

/** Returns the volumes and directories that pin a service's tasks to a single node, by node ID. */
export function boundNodes(view: StorageView, service: Service): Record<string, string[]> {
  const bound: Record<string, string[]> = {};
  for (const { source, copies } of slotsOf(service).flatMap((slot) => pinsOf(view, service, slot)))
    for (const { node } of copies.length === 1 ? copies : [])
      bound[node.id] = [...new Set(bound[node.id]).add(source)];
  return bound;
}
