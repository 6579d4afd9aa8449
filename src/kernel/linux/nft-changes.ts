import type { Operation, Outcome } from "../kernel.ts";
import { isKernelError, type KernelError } from "../kernel-error.ts";
import {
  addElements,
  type Change,
  type CommitRefusals,
  createTable,
  deleteElements,
  deleteTable,
  rebuildTable,
  tryCommit,
} from "../netlink/nftables/index.ts";
import type { NetlinkSocket } from "../netlink/socket.ts";
import type { AcceptRuleObject, NftElementObject, NftTableObject } from "../objects.ts";
import { acceptRuleChanges } from "./accept-rules.ts";

/** An operation on nftables rules. */
export type NftOperation = Operation & {
  readonly object: NftTableObject | NftElementObject | AcceptRuleObject;
};

/** Messages of a transaction, with the operation that they execute. If they execute several, it is the first. */
interface Part {
  readonly operation: NftOperation;
  readonly changes: readonly Change[];
}

/**
 * Executes operations on the nftables rules of one namespace as one transaction, and returns their results. If the
 * kernel refuses operations, these have their errors, and all others are skipped. Deleting an object that does not
 * exist is no error. Throws KernelError when the kernel did not answer.
 */
export function commitOperations(socket: NetlinkSocket, operations: readonly NftOperation[]): Outcome[] {
  const gone = new Set<NftOperation>();
  for (;;) {
    const rest = operations.filter((operation) => !gone.has(operation));
    const refusals = attempt(socket, rest);
    const others = [...refusals.keys()].filter((operation) => !isGone(operation, refusals.get(operation)));
    if (refusals.size === 0) return operations.map((): Outcome => undefined);
    if (others.length > 0)
      return operations.map((operation): Outcome => {
        if (gone.has(operation) || isGone(operation, refusals.get(operation))) return undefined;
        return refusals.get(operation) ?? "skipped";
      });
    // Another program deleted these objects first. NFT_MSG_DESTROY* would ignore that, but needs Linux 6.3, and weft
    // supports older kernels.
    for (const operation of refusals.keys()) gone.add(operation);
  }
}

function isGone({ op }: NftOperation, refusal: KernelError | undefined): boolean {
  return op === "delete" && isKernelError(refusal, "ENOENT");
}

/** Commits the operations together. Returns the refused ones with their errors; then nothing was changed. */
function attempt(
  socket: NetlinkSocket,
  operations: readonly NftOperation[],
): ReadonlyMap<NftOperation, KernelError> {
  const refused = new Map<NftOperation, KernelError>();
  if (commitParts(socket, sharedParts(socket, operations)) === undefined) return refused;
  // Elements that share a message also share its error. With one message for each element, the kernel names every wrong
  // one.
  const parts = operations.flatMap((operation) => partsOf(socket, [operation]));
  const refusals = commitParts(socket, parts);
  const [head] = operations;
  if (refusals === undefined || head === undefined) return refused;
  if (refusals.changes.size === 0) return refused.set(head, refusals.first);
  const operationOf = parts.flatMap(({ operation, changes }) => changes.map(() => operation));
  for (const [at, refusal] of refusals.changes) {
    const operation = operationOf[at] ?? head; // it has an entry for each change
    if (!refused.has(operation)) refused.set(operation, refusal);
  }
  return refused;
}

function commitParts(socket: NetlinkSocket, parts: readonly Part[]): CommitRefusals | undefined {
  return tryCommit(
    socket,
    parts.flatMap(({ changes }) => changes),
  );
}

/**
 * Returns the messages of the operations. Elements of the same set share a message, even if elements of other sets
 * stand between them. Only neighbouring additions, or neighbouring deletions, are combined: their order does not
 * matter.
 */
function sharedParts(socket: NetlinkSocket, operations: readonly NftOperation[]): readonly Part[] {
  const parts: Part[] = [];
  for (let from = 0; from < operations.length; ) {
    const end = endOfStretch(operations, from);
    for (const run of bySet(operations.slice(from, end))) parts.push(...partsOf(socket, run));
    from = end;
  }
  return parts;
}

/**
 * Returns the end of the stretch that begins at `from`: operations that all add elements, or all delete elements. Any
 * other operation is a stretch of its own.
 */
function endOfStretch(operations: readonly NftOperation[], from: number): number {
  const first = operations[from];
  let end = from + 1;
  if (first?.object.kind !== "nft-element") return end;
  const deletes = first.op === "delete";
  for (; end < operations.length; end++) {
    const next = operations[end];
    if (next?.object.kind !== "nft-element" || (next.op === "delete") !== deletes) break;
  }
  return end;
}

/** Groups operations by the set of their element. A linear search is enough, because there are few sets. */
function bySet(operations: readonly NftOperation[]): readonly NftOperation[][] {
  const groups: NftOperation[][] = [];
  for (const operation of operations) {
    const group = groupOf(operation, groups);
    if (group === undefined) groups.push([operation]);
    else group.push(operation);
  }
  return groups;
}

function groupOf(operation: NftOperation, groups: readonly NftOperation[][]): NftOperation[] | undefined {
  for (const group of groups) if (isSameSet(group[0], operation)) return group;
  return undefined;
}

function isSameSet(a: NftOperation | undefined, b: NftOperation): boolean {
  if (a?.object.kind !== "nft-element" || b.object.kind !== "nft-element") return false;
  const [one, other] = [a.object, b.object];
  return one.set === other.set && one.table === other.table && one.family === other.family;
}

/** Returns the part for operations that share their messages. Returns none if there are no operations. */
function partsOf(socket: NetlinkSocket, run: readonly NftOperation[]): readonly Part[] {
  const [operation] = run;
  return operation === undefined ? [] : [{ operation, changes: changesOf(socket, operation, run) }];
}

/** Returns the messages of one operation, or of several on elements of the same set. */
function changesOf(
  socket: NetlinkSocket,
  { op, object }: NftOperation,
  run: readonly NftOperation[],
): readonly Change[] {
  switch (object.kind) {
    case "nft-table":
      return tableChanges(socket, op, object);
    case "accept-rule":
      return acceptRuleChanges(socket, op, object);
    case "nft-element": {
      const elementsWithout = (other: Operation["op"]) =>
        run.flatMap((one) =>
          one.object.kind === "nft-element" && one.op !== other ? [one.object.element] : [],
        );
      // The kernel cannot change an element. A change is a deletion and an addition in one transaction.
      const [deleted, added] = [elementsWithout("create"), elementsWithout("delete")];
      return [
        ...(deleted.length === 0 ? [] : deleteElements(object, object.type, deleted)),
        ...(added.length === 0 ? [] : addElements(object, object.type, added)),
      ];
    }
  }
}

function tableChanges(
  socket: NetlinkSocket,
  op: Operation["op"],
  { definition }: NftTableObject,
): readonly Change[] {
  if (op === "create") return createTable(definition, { exclusive: true });
  return op === "delete" ? deleteTable(definition) : rebuildTable(socket, definition);
}
