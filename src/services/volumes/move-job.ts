// Carries out a volume move on the leader.
//
// The target first prepares the tasks while they still run on the source. From then on, the scheduler keeps tasks
// off the volumes (scheduler/move-fence.ts). The source is only read, and remains the current copy until one
// transaction makes the new copies current and deletes the record. Any leader can therefore start over at any point, and
// giving up only has to lift the fence. So does canceling, which works from any manager: the leader notices that
// the record has changed, and stops copying.

import {
  type LeaderJob,
  type ManagerDeps,
  maxMessageLength,
  type NodeRecord,
  type NodeRpc,
  nodeTable,
} from "../../cluster/index.ts";
import { isWeftError, statusMessageOf, WeftError } from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import { loginOfTask } from "../manager/service-secrets.ts";
import { fillTask } from "../model/placeholders.ts";
import { prepareRpc } from "../model/protocol.ts";
import { hasEnded, type TaskRecord, taskKey, taskTable } from "../model/records.ts";
import { shutdownWait } from "../model/stop-limit.ts";
import { activeMove, type MoveRecord, moveKey, moveTable, type VolumeRef } from "../model/volume-move.ts";
import { movingTasks } from "../scheduler/move-fence.ts";
import { templateFor } from "../scheduler/task-index.ts";
import { volumeKind } from "../storage/mounts.ts";
import { changeStorage } from "../storage/record.ts";
import { checkPlacement } from "./plan-move.ts";
import { announceMove, assertUnused, callOn, inspectOn, runOn, usersOf } from "./protocol.ts";

/** How long after the first interruption a move is still retried. Its services stay down until then. */
const retryWindowMs = 300_000;
const retryMs = 1000;
const stopPollMs = 25;
const progressMs = 2000;
const pullTimeoutMs = 1_800_000;

interface MoveContext {
  readonly manager: ManagerDeps;
  readonly rpc: NodeRpc;
  /** Aborts when the move ends or this manager stops leading. */
  readonly signal: AbortSignal;
  readonly move: MoveRecord;
}

export function moveJob(manager: ManagerDeps, rpc: NodeRpc, signal: AbortSignal): LeaderJob {
  const run = async () => {
    const move = activeMove(manager.store);
    if (move === undefined) return;
    const ended = new AbortController();
    const unwatch = moveTable.watch(manager.store, () => {
      if (activeMove(manager.store)?.id !== move.id) ended.abort();
    });
    try {
      await runMove({ manager, rpc, signal: AbortSignal.any([signal, ended.signal]), move });
    } catch (error) {
      if (!ended.signal.aborted) throw error; // a canceled move is not a failure of the job
    } finally {
      unwatch();
    }
  };
  return { name: "volume move", delayMs: 30_000, watches: [moveTable], run };
}

async function runMove(context: MoveContext): Promise<void> {
  const { manager, signal, move } = context;
  const { clock, store } = manager;
  let deadline: number | undefined;
  while (activeMove(store)?.id === move.id) {
    try {
      if (activeMove(store)?.state === "preparing") await prepareAndFence(context);
      await waitUntilStopped(context);
      await copyVolumes(context);
      return await commit(context);
    } catch (error) {
      signal.throwIfAborted();
      deadline ??= clock.monotonic() + retryWindowMs;
      const reason = statusMessageOf(error).slice(0, maxMessageLength);
      if (!isTransient(error) || clock.monotonic() >= deadline)
        return ifActive(context, (transaction, latest) =>
          abandonMove(transaction, latest, "failed", reason, clock.now()),
        );
      await report(context, `retrying: ${reason}`, 0);
      await clock.sleep(retryMs, signal);
    }
  }
}

function isTransient(error: unknown): boolean {
  return isWeftError(error) && ["NODE_UNREACHABLE", "RESPONSE_LOST", "NO_QUORUM"].includes(error.code);
}

async function prepareAndFence(context: MoveContext): Promise<void> {
  const { manager, move } = context;
  for (const task of movingTasks(manager.store, move))
    if (task.spec.desiredState === "running" && !hasEnded(task)) await prepare(context, task);
  checkPlacement(manager, manager.store, move, targetOf(manager.store, move)); // pulling may have taken minutes
  const fenced = { ...move, state: "copying", message: "stopping tasks" } as const;
  await ifActive(context, (transaction) => moveTable.put(transaction, moveKey, fenced));
}

/** Has the target pull a task's image and check its mounts. Throws VOLUME_CONFLICT if it couldn't start there. */
async function prepare({ manager: { store }, rpc, signal, move }: MoveContext, task: TaskRecord) {
  const target = targetOf(store, move);
  const { container } = fillTask(task, templateFor(store, task), target);
  // Preparing a local volume would create an empty copy of it.
  const Mounts = container.Command.Mounts.filter(
    ({ Type, Volume }) => Type !== "volume" || volumeKind(Volume) === "network",
  );
  const login = task.spec.hasLogin && loginOfTask(store, move.from, task.id);
  const body = { id: task.id, login, container: { ...container, Command: { ...container.Command, Mounts } } };
  const [response] = await rpc.collect(prepareRpc, body, { nodes: [move.to], idleMs: pullTimeoutMs, signal });
  signal.throwIfAborted();
  const prefix = `task ${task.name} cannot start on ${target.hostname}`;
  if (response?.failure !== undefined)
    throw new WeftError("NODE_UNREACHABLE", `${prefix}: ${response.failure}`);
  if (response?.items[0] !== undefined)
    throw new WeftError("VOLUME_CONFLICT", `${prefix}: ${response.items[0]}`);
}

function targetOf(reader: StoreReader, move: MoveRecord): NodeRecord {
  const target = nodeTable.get(reader, move.to);
  if (target === undefined) throw new WeftError("NODE_NOT_FOUND", "the target node was removed");
  return target;
}

/** Waits for the source to confirm that its tasks have exited. The scheduler's timeouts bound the wait. */
async function waitUntilStopped(context: MoveContext): Promise<void> {
  const { manager, rpc, signal, move } = context;
  const { store, clock } = manager;
  const keys = movingTasks(store, move).map(taskKey);
  for (; ; await clock.sleep(stopPollMs, signal)) {
    const killed = keys.map((key) => taskTable.get(store, key)).find((task) => task?.status.isKilled);
    if (killed !== undefined)
      throw new WeftError("TASK_KILLED", `task ${killed.name} (${killed.status.message}) may have lost data`);
    const tasks = movingTasks(store, move);
    const [first] = tasks;
    if (first === undefined) return;
    const lost = tasks.find(hasEnded);
    if (lost !== undefined)
      throw new WeftError(
        "NODE_UNREACHABLE",
        `task ${lost.name} may still be running on node ${rpc.hostnameOf(move.from)}`,
      );
    const wait = shutdownWait(first, templateFor(store, first).container);
    if (wait !== undefined) await report(context, `stopping ${first.name}: ${wait}`, 0);
  }
}

/** Relays each volume from the source to the target, and reports the progress. */
async function copyVolumes(context: MoveContext): Promise<void> {
  const { manager, rpc, signal, move } = context;
  let copiedBytes = 0;
  let reportDue = manager.clock.monotonic();
  async function* read(volume: VolumeRef) {
    for await (const chunk of runOn(
      rpc,
      move.from,
      { ...volume, operation: "read", move: move.id },
      signal,
    )) {
      yield chunk;
      copiedBytes += chunk.length;
      if (manager.clock.monotonic() < reportDue) continue;
      await report(context, `copying ${volume.name}`, copiedBytes);
      reportDue = manager.clock.monotonic() + progressMs;
    }
  }

  for (const volume of move.volumes) {
    const source = await inspectOn(rpc, move.from, volume);
    assertUnused(volume.name, usersOf(source));
    const write = { ...volume, operation: "write", move: move.id, labels: source?.labels } as const;
    await callOn(rpc, move.to, write, signal, read(volume));
  }
}

/** Makes the target's copies current and lifts the fence. */
async function commit(context: MoveContext): Promise<void> {
  const { manager, rpc, move } = context;
  const created = new Map<string, number | undefined>();
  for (const volume of move.volumes) {
    const source = await inspectOn(rpc, move.from, volume);
    assertUnused(volume.name, usersOf(source)); // the fence doesn't stop plain containers
    created.set(volume.name, source?.created);
  }
  await ifActive(context, (transaction) => {
    const target = targetOf(transaction, move);
    checkPlacement(manager, transaction, move, target); // copying may have taken hours
    const from = { id: move.from, hostname: rpc.hostnameOf(move.from) };
    changeStorage(transaction, (storage) => {
      for (const { name } of move.volumes)
        storage.transfer(name, from, target, manager.clock.now(), created.get(name));
    });
    moveTable.delete(transaction, moveKey);
  });
  for (const volume of move.volumes) await announceMove(rpc, volume, move.from, move.to);
}

/** Lifts the fence. The target may hold complete copies, which go stale as soon as the tasks restart. */
export function abandonMove(
  transaction: Transaction,
  move: MoveRecord,
  state: "failed" | "canceled",
  message: string,
  now: number,
): void {
  const target = nodeTable.get(transaction, move.to);
  if (move.state === "copying" && target !== undefined)
    changeStorage(transaction, (storage) => {
      for (const { name } of move.volumes) storage.release(name, target, now);
    });
  moveTable.put(transaction, moveKey, { ...move, state, message });
}

async function report(context: MoveContext, message: string, copiedBytes: number): Promise<void> {
  const latest = activeMove(context.manager.store);
  if (latest?.message === message && latest.copiedBytes === copiedBytes) return;
  await ifActive(context, (transaction, move) =>
    moveTable.put(transaction, moveKey, { ...move, message, copiedBytes }),
  );
}

/** Applies a change, or throws ABORTED if the move was canceled or another leader has ended it. */
function ifActive(context: MoveContext, change: (transaction: Transaction, latest: MoveRecord) => void) {
  return context.manager.store.transact((transaction) => {
    const latest = activeMove(transaction);
    if (latest?.id !== context.move.id) throw new WeftError("ABORTED", "the move has already ended");
    change(transaction, latest);
  });
}
