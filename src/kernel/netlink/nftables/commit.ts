import { compact } from "../../../core/index.ts";
import { KernelError } from "../../kernel-error.ts";
import { attribute, attributes } from "../attributes.ts";
import { type NetlinkRequest, NLM_F_CREATE, NLM_F_EXCL } from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";
import { u32be } from "../wire.ts";
import { batchEnd } from "./protocol.ts";

/** One request of a transaction. Functions that build changes return lists, so that callers can join them. */
export interface Change extends NetlinkRequest {
  /** For errors: returns the name of the object at a byte offset of the message, such as one element of thousands. */
  readonly objectAt?: (offset: number) => string | undefined;
}

/** Options for creating an object. */
export interface CreateOptions {
  /**
   * Fail with EEXIST if the object exists. By default the kernel keeps the existing object and updates only
   * some of its properties, such as a table's flags or a chain's policy.
   */
  readonly exclusive?: boolean;
}

/** Options for deleting an object. */
export interface DeleteOptions {
  /** Do not fail if the object does not exist. Needs kernel 6.3; older kernels answer EINVAL. */
  readonly ifExists?: boolean;
}

/** Returns the NLM_F_* flags of a request that creates an object. */
export function createFlags(options: CreateOptions | undefined): number {
  return options?.exclusive ? NLM_F_CREATE | NLM_F_EXCL : NLM_F_CREATE;
}

/** Codec for the NFNL_BATCH_* attributes. */
const batchAttributes = attributes({ generation: attribute(1, u32be) });

/** Options of {@link commit} and {@link tryCommit}. */
export interface CommitOptions {
  /**
   * Refuse the transaction unless the rule set of the network namespace still has this generation; see
   * {@link getGeneration}. This ensures that nobody has changed any table since the generation was read.
   */
  readonly generation?: number;
}

/** Errors of a transaction that the kernel refused. */
export interface CommitRefusals {
  /** Error of each refused change, by the change's index. Empty if the kernel refused the transaction as a whole. */
  readonly changes: ReadonlyMap<number, KernelError>;
  /** The first error. */
  readonly first: KernelError;
}

/**
 * Commits `changes` in one transaction: the kernel applies either every change or none. Does nothing if the
 * list is empty.
 *
 * Throws KernelError for the first change that the kernel refuses. The error has the kernel's message, the
 * name of the object and, for a list of elements, the refused element. If the kernel refuses the transaction
 * as a whole, for example because its generation is outdated, the error names the first message of the batch.
 */
export function commit(socket: NetlinkSocket, changes: readonly Change[], options: CommitOptions = {}): void {
  const refusals = tryCommit(socket, changes, options);
  if (refusals !== undefined) throw refusals.first;
}

/**
 * Like {@link commit}, but returns all errors instead of throwing the first. Returns undefined on success.
 * After a refused change the kernel checks the remaining changes as if the refused one were not in the list,
 * so one mistake can cause several errors. Throws KernelError if the kernel does not answer.
 */
export function tryCommit(
  socket: NetlinkSocket,
  changes: readonly Change[],
  options: CommitOptions = {},
): CommitRefusals | undefined {
  const [head] = changes;
  if (head === undefined) return undefined;
  const { generation } = options;
  const all = `${changes.length} changes from ${head.object} on`;
  const object = generation === undefined ? all : `${all}, for generation ${generation}`;
  const [begin, ...outcomes] = socket.batch([
    batchEnd("begin", object, batchAttributes, compact({ generation })),
    ...changes,
    batchEnd("end", object, batchAttributes, {}),
  ]);
  const refused = new Map<number, KernelError>();
  for (const [i, change] of changes.entries()) {
    const outcome = outcomes[i];
    if (outcome !== undefined) refused.set(i, located(outcome, change));
  }
  const [first = begin ?? outcomes[changes.length]] = refused.values();
  return first === undefined ? undefined : { changes: refused, first };
}

/** Adds the name of the refused element to an error, if the kernel reported the element's offset. */
function located(error: KernelError, change: Change): KernelError {
  const { words, offset } = error.details;
  if (typeof offset !== "number") return error;
  const object = change.objectAt?.(offset);
  if (object === undefined) return error;
  const { errno, call } = error;
  return new KernelError({ errno, call, object, offset, ...(typeof words === "string" ? { words } : {}) });
}
