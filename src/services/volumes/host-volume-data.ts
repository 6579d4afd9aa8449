import {
  serveTransfer,
  type UpgradeHandler,
  type VolumeDataOperations,
  type VolumeMoveProgress,
  type VolumeRemove,
} from "../../api/index.ts";
import { type ClusterNode, findNode, type NodeRecord, nodeTable } from "../../cluster/index.ts";
import { assertUnreserved, checkVolume } from "../../containers/volumes/index.ts";
import { deepEqual, type Id, WeftError } from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import { boundVolumes } from "../manager/routes.ts";
import { serviceTable } from "../model/records.ts";
import {
  activeMove,
  assertNotMoving,
  includesVolume,
  type MoveRecord,
  moveKey,
  moveTable,
  type VolumeRef,
} from "../model/volume-move.ts";
import { mountsCopy } from "../storage/pins.ts";
import { changeStorage, isBound, readStorage, type StorageRecord } from "../storage/record.ts";
import { reservedVolumes } from "../storage/reserved.ts";
import { abandonMove } from "./move-job.ts";
import { engineOf, planMove, replicasUsing } from "./plan-move.ts";
import { callOn, inspectOn, inspectRpc, runOn } from "./protocol.ts";

const pollMs = 200;

type Responder = Parameters<typeof serveTransfer>[1];

/** Implements the API operations that export, import and move volumes. */
export class HostVolumeData implements VolumeDataOperations {
  readonly #node: ClusterNode;

  constructor(node: ClusterNode) {
    this.#node = node;
  }

  async exportVolume(name: string, reference: string | undefined): Promise<UpgradeHandler> {
    const { nodeRpc } = this.#node;
    const { node, volume } = await this.#locate(name, reference);
    return this.#relay(node, name, (_, signal) =>
      runOn(nodeRpc, node, { ...volume, operation: "read" }, signal),
    );
  }

  async importVolume(name: string, reference: string | undefined): Promise<UpgradeHandler> {
    const { nodeRpc } = this.#node;
    // Any worker could claim to have the volume, so only a binding may send the data elsewhere.
    const { node, volume } = await this.#locate(name, reference, async () => this.#boundNodeOf(name));
    return this.#relay(node, name, async function* (archive, signal) {
      await callOn(nodeRpc, node, { ...volume, operation: "write" }, signal, archive);
      yield Buffer.from(nodeRpc.hostnameOf(node));
    });
  }

  async removeNodeVolume(name: string, { Node, Release }: VolumeRemove, signal: AbortSignal): Promise<void> {
    const { nodeRpc, isManager } = this.#node;
    const { node, volume } = await this.#locate(name, Node, async () =>
      Release ? this.#copyToRelease(name) : undefined,
    );
    // A worker has to ask a manager what is reserved, and can't release it.
    const manager = isManager || Release ? this.#node.manager : undefined;
    const reserved = manager
      ? await manager.store.transact((transaction) => reservedUnlessActive(transaction, name, node))
      : await boundVolumes(this.#node);
    if (!Release) assertUnreserved(name, reserved, nodeRpc.hostnameOf(node));

    await callOn(nodeRpc, node, { ...volume, operation: "remove" }, signal);
    await manager?.store.transact((transaction) => forgetCopy(transaction, name, node));
  }

  async moveVolume(
    name: string,
    reference: string,
    signal: AbortSignal,
  ): Promise<AsyncIterable<VolumeMoveProgress>> {
    const target = findNode(nodeTable.list(this.#node.manager.store), reference);
    return this.#follow(name, target, await this.#startOrJoin(name, target, signal), signal);
  }

  volumeMoves(): readonly VolumeMoveProgress[] {
    const move = activeMove(this.#node.manager.store);
    return move === undefined ? [] : [this.#progressOf(move)];
  }

  async cancelVolumeMove(name: string | undefined): Promise<VolumeMoveProgress> {
    const canceled = await this.#node.manager.store.transact((transaction) => {
      const move = activeMove(transaction);
      if (move === undefined || (name !== undefined && !includesVolume(move, name)))
        throw new WeftError(
          "VOLUME_NOT_MOVING",
          `${name === undefined ? "no volume is" : `volume ${name} is not`} being moved, and a finished move cannot be canceled. See weft volume ls --all-nodes`,
        );
      abandonMove(transaction, move, "canceled", "", this.#node.manager.clock.now());
      return move;
    });
    return this.#progressOf({ ...canceled, state: "canceled", message: "" });
  }

  async *#follow(
    name: string,
    target: NodeRecord,
    move: MoveRecord | undefined,
    signal: AbortSignal,
  ): AsyncIterable<VolumeMoveProgress> {
    const volumes = move?.volumes.map((volume) => volume.name) ?? [name];
    const summary = this.#summaryOf(volumes, move?.from ?? target.id, target.id);
    let previous: MoveRecord | undefined;
    for (; ; await this.#node.manager.clock.sleep(pollMs, signal)) {
      const latest = moveTable.get(this.#node.manager.store, moveKey);
      if (latest === undefined || latest.id !== move?.id) break;
      if (deepEqual(latest, previous)) continue;
      const progress = this.#progressOf(latest);
      yield progress;
      if (progress.State !== "moving") return;
      previous = latest;
    }
    // The next move may have replaced the record of an abandoned one, so check the outcome.
    if ((await this.#holderOf(name)) === target.id) yield { ...summary, State: "done", Message: "" };
    else yield { ...summary, State: "failed", Message: "the move was interrupted" };
  }

  #progressOf(move: MoveRecord): VolumeMoveProgress {
    const { volumes, from, to, state, message, copiedBytes, totalBytes } = move;
    const summary = this.#summaryOf(
      volumes.map(({ name }) => name),
      from,
      to,
    );
    if (state === "failed" || state === "canceled") return { ...summary, State: state, Message: message };
    // An archive is slightly larger than its files.
    const Copy = { Bytes: Math.min(copiedBytes, totalBytes), TotalBytes: totalBytes };
    return { ...summary, State: "moving", Message: message, ...(state === "copying" && { Copy }) };
  }

  #summaryOf(volumes: readonly string[], from: Id, to: Id) {
    const { nodeRpc, manager } = this.#node;
    const replicas = replicasUsing(manager.store, from, volumes);
    return {
      Volumes: [...volumes],
      Services: [...new Set(replicas.map(({ service }) => service.spec.Name))],
      From: nodeRpc.hostnameOf(from),
      To: nodeRpc.hostnameOf(to),
    };
  }

  /** Returns the move that takes a volume to `target`, or undefined if the volume is already there. */
  async #startOrJoin(name: string, target: NodeRecord, signal: AbortSignal): Promise<MoveRecord | undefined> {
    checkVolume({ Name: name, Options: {} });
    const { store } = this.#node.manager;
    const running = await store.transact(activeMove);
    if (running?.to === target.id && includesVolume(running, name)) return running;
    assertNotMoving(store);
    const bindings = boundCopies(store, name);
    const from = await this.#holderOf(name);
    if (from === undefined)
      throw new WeftError("VOLUME_NOT_FOUND", `no such volume: ${name}. See weft volume ls --all-nodes`);
    if (from === target.id) return undefined;

    const move = await planMove(this.#node, name, from, target, signal);
    await store.transact((transaction) => {
      assertNotMoving(transaction);
      if (!deepEqual(bindings, boundCopies(transaction, name)))
        throw new WeftError("VOLUME_CONFLICT", `the bindings of volume ${name} just changed. Try again`);
      moveTable.put(transaction, moveKey, move);
    });
    return move;
  }

  /** Picks the copy that a request refers to. Only a manager can choose another node. */
  async #locate(
    name: string,
    reference: string | undefined,
    defaultNode = () => this.#holderOf(name),
  ): Promise<{ node: Id; volume: VolumeRef }> {
    const { nodeRpc, isManager } = this.#node;
    if (!isManager && (reference === undefined || reference === nodeRpc.hostnameOf(nodeRpc.own)))
      return { node: nodeRpc.own, volume: { name, engine: "any" } };
    const { store } = this.#node.manager;
    const chosen =
      reference === undefined ? await defaultNode() : findNode(nodeTable.list(store), reference).id;
    const node = chosen ?? nodeRpc.own;
    return { node, volume: { name, engine: engineOf(replicasUsing(store, node, [name])) } };
  }

  /** Returns the node that a volume is bound to, or else the only reachable node with a current copy. */
  async #holderOf(name: string): Promise<Id | undefined> {
    const { nodeRpc, manager } = this.#node;
    const bound = this.#boundNodeOf(name);
    if (bound !== undefined) return bound;
    const responses = await nodeRpc.collect(
      inspectRpc,
      { name, engine: "any" },
      { nodes: "all", idleMs: 15_000 },
    );
    const holders = new Set(responses.filter(({ items }) => items.length > 0).map(({ node }) => node));
    for (const { node, state } of readStorage(manager.store).copiesOf(name))
      if (state === "released") holders.delete(node.id);
    return this.#onlyHolder(name, holders);
  }

  /** Returns the node that a volume is bound to. Throws VOLUME_CONFLICT if this host's copy could be meant. */
  async #copyToRelease(name: string): Promise<Id | undefined> {
    const { nodeRpc } = this.#node;
    const bound = this.#boundNodeOf(name);
    if (bound === undefined) return undefined;
    const own = await inspectOn(nodeRpc, nodeRpc.own, { name, engine: "any" });
    return this.#onlyHolder(name, new Set(own === undefined ? [bound] : [bound, nodeRpc.own]));
  }

  #boundNodeOf(name: string): Id | undefined {
    const bindings = boundCopies(this.#node.manager.store, name);
    return this.#onlyHolder(name, new Set(bindings.map(({ node }) => node.id)));
  }

  /** Throws VOLUME_CONFLICT if there are several. */
  #onlyHolder(name: string, holders: ReadonlySet<Id>): Id | undefined {
    if (holders.size <= 1) return [...holders][0];
    const hostnames = Array.from(holders, (id) => this.#node.nodeRpc.hostnameOf(id)).sort();
    throw new WeftError(
      "VOLUME_CONFLICT",
      `volume ${name} has separate copies on ${hostnames.join(", ")}. Choose one with --node`,
    );
  }

  #relay(node: Id, name: string, respond: Responder): UpgradeHandler {
    return {
      peer: `volume ${name} on ${this.#node.nodeRpc.hostnameOf(node)}`,
      take: (client) => void serveTransfer(client, respond),
    };
  }
}

/**
 * Returns a node's reserved volumes. Throws VOLUME_IN_USE if `volume` is the current copy of an active service,
 * even while its task is between restarts.
 */
function reservedUnlessActive(reader: StoreReader, volume: string, node: Id): ReadonlyMap<string, string> {
  assertNotMoving(reader, volume);
  const copy = boundCopies(reader, volume).find((one) => one.node.id === node);
  for (const user of copy?.users ?? []) {
    const [service] = serviceTable.find(reader, "name", user.service.toLowerCase());
    const isActive = copy && service && user.slot <= service.spec.Replicas && !user.isFormer;
    if (isActive && (copy.directory !== undefined || mountsCopy(service, copy, user)))
      throw new WeftError(
        "VOLUME_IN_USE",
        `${copy.node.hostname} has the current copy of volume ${volume}, which is in use by ${user.service}. To delete its data, first remove the service or scale it to 0`,
      );
  }
  return reservedVolumes(reader, node);
}

/** Returns the copies of a local volume that replicas are pinned to. */
function boundCopies(reader: StoreReader, volume: string): readonly StorageRecord[] {
  return readStorage(reader).copiesOf(volume).filter(isBound);
}

/** Forgets a copy that was deleted, so that no task waits for it. */
function forgetCopy(transaction: Transaction, volume: string, node: Id): void {
  changeStorage(transaction, (storage) => {
    const copy = storage.get(volume, node);
    if (copy !== undefined) storage.delete(copy);
  });
}
