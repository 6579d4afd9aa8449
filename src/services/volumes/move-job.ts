// Carries out a volume move on the leader.
//
// While the move record is active, the scheduler keeps tasks off its volumes (scheduler/move-fence.ts). The
// source is only read, and remains the current copy until one transaction rebinds the volumes and deletes the
// record. Any leader can therefore start over at any point, and giving up only has to lift the fence.

import type { Bytes } from "../../api/index.ts";
import {
  type LeaderJob,
  type ManagerDeps,
  maxMessageLength,
  type NodeRpc,
  nodeTable,
} from "../../cluster/index.ts";
import { byteSizeText, isWeftError, messageOf, readText, WeftError } from "../../core/index.ts";
import type { Transaction } from "../../core/store/index.ts";
import { hasEnded, mayBeRunning, taskTable } from "../model/records.ts";
import { bindingKey, bindingTable, type Claim, claimTable } from "../model/storage.ts";
import { activeMove, type MoveRecord, moveKey, moveTable } from "../model/volume-move.ts";
import { touchesMove } from "../scheduler/move-fence.ts";
import { templateFor } from "../scheduler/task-index.ts";
import { assertUnused, inspectOn, runOn, usersOf } from "./protocol.ts";

/** How long after the first interruption a move is still retried. Its services stay down until then. */
const retryWindowMs = 300_000;
const retryMs = 1000;
const progressMs = 2000;
const digestLength = 64;

interface MoveContext {
  readonly manager: ManagerDeps;
  readonly rpc: NodeRpc;
  readonly signal: AbortSignal;
  readonly move: MoveRecord;
}

export function moveJob(manager: ManagerDeps, rpc: NodeRpc, signal: AbortSignal): LeaderJob {
  const run = async () => {
    const move = activeMove(manager.store);
    if (move !== undefined) await runMove({ manager, rpc, signal, move });
  };
  return { name: "volume move", delayMs: 30_000, watches: [moveTable], run };
}

async function runMove(context: MoveContext): Promise<void> {
  const { manager, signal, move } = context;
  const { clock, store } = manager;
  let deadline: number | undefined;
  while (activeMove(store)?.id === move.id) {
    try {
      await waitUntilStopped(context);
      for (const volume of move.volumes) await copy(context, volume);
      return await commit(context);
    } catch (error) {
      signal.throwIfAborted(); // the next leader takes over
      deadline ??= clock.monotonic() + retryWindowMs;
      const reason = messageOf(error).slice(0, maxMessageLength);
      if (!isTransient(error) || clock.monotonic() >= deadline) return giveUp(context, reason);
      await report(context, `retrying: ${reason}`);
      await clock.sleep(retryMs, signal);
    }
  }
}

function isTransient(error: unknown): boolean {
  return isWeftError(error) && ["NODE_UNREACHABLE", "RESPONSE_LOST", "NO_QUORUM"].includes(error.code);
}

/** Waits for the source to confirm that its tasks have exited. The scheduler's timeouts bound the wait. */
async function waitUntilStopped({
  manager: { store, clock },
  rpc,
  signal,
  move,
}: MoveContext): Promise<void> {
  for (; ; await clock.sleep(retryMs / 4, signal)) {
    const tasks = taskTable
      .list(store, `${move.from}/`)
      .filter((task) => mayBeRunning(task) && touchesMove(store, move, task, templateFor(store, task)));
    if (tasks.length === 0) return;
    const lost = tasks.find(hasEnded);
    if (lost !== undefined)
      throw new WeftError(
        "NODE_UNREACHABLE",
        `task ${lost.name} may still be running on node ${rpc.hostnameOf(move.from)}`,
      );
  }
}

async function copy(context: MoveContext, volume: MoveRecord["volumes"][number]): Promise<void> {
  const { rpc, signal, move } = context;
  const source = await inspectOn(rpc, move.from, volume);
  assertUnused(volume.name, usersOf(source));
  await inspectOn(rpc, move.to, volume); // don't read the whole source on every retry while the target is down
  await report(context, `computing the checksum of ${volume.name}`);
  const digest = await readText(
    runOn(rpc, move.from, { ...volume, operation: "digest" }, signal),
    digestLength,
  );
  const archive = runOn(rpc, move.from, { ...volume, operation: "read" }, signal);
  const write = { ...volume, operation: "write", digest, labels: source?.labels } as const;
  await readText(runOn(rpc, move.to, write, signal, withProgress(context, volume.name, archive)), 0);
}

async function* withProgress(
  context: MoveContext,
  volume: string,
  archive: Bytes,
): AsyncIterable<Uint8Array> {
  const { clock } = context.manager;
  let bytes = 0;
  let due = clock.monotonic();
  for await (const chunk of archive) {
    yield chunk;
    bytes += chunk.length;
    if (clock.monotonic() < due) continue;
    await report(context, `copying ${volume} (${byteSizeText(bytes)})`);
    due = clock.monotonic() + progressMs;
  }
  await report(context, `verifying ${volume}`);
}

/** Makes the target's copies current and lifts the fence. */
async function commit(context: MoveContext): Promise<void> {
  const { rpc, move } = context;
  const created = new Map<string, number | undefined>();
  for (const volume of move.volumes) {
    const source = await inspectOn(rpc, move.from, volume);
    assertUnused(volume.name, usersOf(source)); // the fence doesn't stop plain containers
    created.set(volume.name, source?.created);
  }
  await ifActive(context, (transaction) => {
    const target = nodeTable.get(transaction, move.to);
    if (target === undefined) throw new WeftError("NODE_NOT_FOUND", "the target node was removed");
    const node = { id: target.id, hostname: target.hostname };
    for (const { name } of move.volumes) {
      for (const binding of bindingTable.find(transaction, "volume", name))
        if (binding.node.id === move.from)
          bindingTable.put(transaction, bindingKey(binding.service, binding.slot, name), {
            ...binding,
            node,
          });
      putClaim(transaction, name, { node: move.from, content: "released", created: created.get(name) });
      putClaim(transaction, name, { node: move.to, content: "data" });
    }
    moveTable.delete(transaction, moveKey);
  });
}

/** Lifts the fence. The target may hold complete copies, which go stale as soon as the tasks restart. */
function giveUp(context: MoveContext, message: string): Promise<void> {
  const { move } = context;
  return ifActive(context, (transaction) => {
    for (const { name, copyId } of move.volumes)
      putClaim(transaction, name, { node: move.to, content: "released", copyId });
    moveTable.put(transaction, moveKey, { ...move, state: "failed", message });
  });
}

async function report(context: MoveContext, message: string): Promise<void> {
  if (activeMove(context.manager.store)?.message === message) return;
  await ifActive(context, (transaction) => moveTable.put(transaction, moveKey, { ...context.move, message }));
}

/** Applies a change, or throws ABORTED if another leader has already ended the move. */
function ifActive({ manager, move }: MoveContext, change: (transaction: Transaction) => void): Promise<void> {
  return manager.store.transact((transaction) => {
    if (activeMove(transaction)?.id !== move.id) throw new WeftError("ABORTED", "the move has already ended");
    change(transaction);
  });
}

function putClaim(transaction: Transaction, volume: string, claim: Claim): void {
  const others = (claimTable.get(transaction, volume) ?? []).filter(({ node }) => node !== claim.node);
  claimTable.put(transaction, volume, [...others, claim]);
}
