import { compact } from "../../../../core/index.ts";
import { KernelError } from "../../kernel-error.ts";
import { attribute, attributes } from "../attributes.ts";
import { type NetlinkRequest, NLM_F_CREATE, NLM_F_EXCL } from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";
import { u32be } from "../wire.ts";
import { batchMarker } from "./protocol.ts";

/** One netlink request in an nftables transaction. */
export interface Change extends NetlinkRequest {
  /** Describes the object (such as a set element) at a byte offset in the request. Used in errors. */
  readonly objectAt?: (offset: number) => string | undefined;
}

export interface CreateOptions {
  /**
   * Fail with EEXIST if the object exists. By default the kernel keeps the existing object and updates only
   * some of its properties, such as a table's flags or a chain's policy.
   */
  readonly exclusive?: boolean;
}

export interface DeleteOptions {
  /** Don't fail if the object doesn't exist. Requires Linux 6.3; older kernels return EINVAL. */
  readonly ifExists?: boolean;
}

/** Returns the NLM_F_* flags for a create request. */
export function createFlags(options: CreateOptions | undefined): number {
  return options?.exclusive ? NLM_F_CREATE | NLM_F_EXCL : NLM_F_CREATE;
}

/** Codec for the NFNL_BATCH_* attributes. */
const batchAttributes = attributes({ generation: attribute(1, u32be) });

export interface CommitOptions {
  /** Commit only if the ruleset is still at this generation (see {@link getGeneration}). */
  readonly generation?: number;
}

/** The errors from a rejected transaction. */
export interface CommitErrors {
  /** Errors keyed by change index. Empty if the kernel rejected the transaction as a whole. */
  readonly changes: ReadonlyMap<number, KernelError>;
  readonly first: KernelError;
}

/**
 * Commits `changes` atomically in one transaction. Does nothing if the list is empty.
 *
 * Throws KernelError for the first rejected change. The error includes the kernel's message, the object name
 * and, for element lists, the offending element. If the whole transaction is rejected, for example because of
 * a stale generation, the error refers to the first message in the batch.
 */
export function commit(socket: NetlinkSocket, changes: readonly Change[], options: CommitOptions = {}): void {
  const errors = tryCommit(socket, changes, options);
  if (errors !== undefined) throw errors.first;
}

/**
 * Like {@link commit}, but returns all errors (undefined on success) instead of throwing the first. The
 * kernel skips a rejected change and keeps validating the rest, so one mistake can cause several errors.
 * Throws KernelError if the kernel doesn't respond.
 */
export function tryCommit(
  socket: NetlinkSocket,
  changes: readonly Change[],
  options: CommitOptions = {},
): CommitErrors | undefined {
  const [head] = changes;
  if (head === undefined) return undefined;
  const { generation } = options;
  const all = `${changes.length} changes starting with ${head.object}`;
  const object = generation === undefined ? all : `${all}, for generation ${generation}`;
  const [begin, ...outcomes] = socket.batch([
    batchMarker("begin", object, batchAttributes, compact({ generation })),
    ...changes,
    batchMarker("end", object, batchAttributes, {}),
  ]);
  const rejected = new Map<number, KernelError>();
  for (const [i, change] of changes.entries()) {
    const outcome = outcomes[i];
    if (outcome !== undefined) rejected.set(i, withLocation(outcome, change));
  }
  const [first = begin ?? outcomes[changes.length]] = rejected.values();
  return first === undefined ? undefined : { changes: rejected, first };
}

/** Adds the rejected element's name to an error, if the kernel reported its offset. */
function withLocation(error: KernelError, change: Change): KernelError {
  const { words, offset } = error.details;
  if (typeof offset !== "number") return error;
  const object = change.objectAt?.(offset);
  if (object === undefined) return error;
  const { errno, call } = error;
  return new KernelError({ errno, call, object, offset, ...(typeof words === "string" ? { words } : {}) });
}
