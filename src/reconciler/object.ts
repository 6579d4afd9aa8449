import { deepEqual, WeftError } from "../core/index.ts";
import {
  alsoProvides,
  compare,
  containersOf,
  type Difference,
  type Effect,
  type Identity,
  identityOf,
  type KernelObject,
} from "../kernel/index.ts";

/**
 * An object that weft's process holds, such as a listening socket or a published name. The kernel cannot report it, and
 * it disappears with the process.
 */
export interface HeldObject {
  readonly kind: "held";
  /** The type of the {@link HeldHandler} that acquires the object. */
  readonly type: string;
  /** Unique within its type. */
  readonly id: string;
  /** Plain data for the handler. When it changes, the handler changes the object. */
  readonly spec: unknown;
  /** Identities of the kernel objects that must exist before this object is acquired. */
  readonly within: readonly Identity[];
}

/** Any object that a plan can contain. */
export type PlannedObject = KernelObject | HeldObject;

/** An object that an owner wants, with the effects of its creation and removal. */
export interface Wanted {
  readonly object: PlannedObject;
  /** Effects that run after the object was created or changed. */
  readonly effects?: readonly Effect[];
  /** Effects that run after the object was removed because no owner wants it any more, or replaced by another value. */
  readonly effectsWhenGone?: readonly Effect[];
}

/**
 * Identifies an owner of objects: `network:ID`, `endpoint:ID`, `sandbox:ID`, or `host:NAME` for objects that all networks
 * need together.
 */
export type OwnerId = string;

/** Returns the identity of an object of either sort. */
export function identityOfPlanned(object: PlannedObject): Identity {
  if (object.kind !== "held") return identityOf(object);
  return `held ${object.type} ${object.id}` as Identity; // identities of kernel objects never begin with "held"
}

/** Returns the identities of objects that are created together with `object`: the other end of a veth pair. */
export function providesOf(object: PlannedObject): readonly Identity[] {
  return object.kind === "held" ? [] : alsoProvides(object);
}

/** Returns the identity of `object`, followed by the identities of the objects that are created together with it. */
export function allIdentitiesOf(object: PlannedObject): readonly Identity[] {
  return [identityOfPlanned(object), ...providesOf(object)];
}

/** Returns the identities of the objects that must exist before `object`, such as its namespace. */
export function containersOfPlanned(object: PlannedObject): readonly Identity[] {
  return object.kind === "held" ? object.within : containersOf(object);
}

/** Compares two objects that have the same identity. */
export function comparePlanned(wanted: PlannedObject, found: PlannedObject): Difference {
  if (wanted.kind === "held" || found.kind === "held") return deepEqual(wanted, found) ? "none" : "in-place";
  return compare(wanted, found);
}

/** Acquires and releases the held objects of one type. */
export interface HeldHandler {
  readonly type: string;
  /** The rank of the objects; see diff.ts. */
  readonly rank: number;
  /**
   * Whether other steps may run while {@link acquire} is still running: acquisitions of the same rank, and the kernel
   * objects that follow them. `acquire` must then take everything that those steps rely on before it first awaits
   * something.
   */
  readonly alongside?: boolean;
  /** Acquires the object. When it rejects, nothing is held. */
  acquire(object: HeldObject): Promise<void>;
  /**
   * Changes an object that is held. When it rejects, the former object is still held. Without this method, the former
   * object is released and the new one acquired.
   */
  change?(object: HeldObject, former: HeldObject): Promise<void>;
  /** Releases the object. */
  release(object: HeldObject): Promise<void>;
}

/** The handlers of one reconciler, by type. */
export type HeldHandlers = ReadonlyMap<string, HeldHandler>;

/** Returns the handler of a held object. Throws INTERNAL when its type has no handler. */
export function handlerOf(handlers: HeldHandlers, object: HeldObject): HeldHandler {
  const handler = handlers.get(object.type);
  if (handler === undefined)
    throw new WeftError("INTERNAL", `no handler for held objects of type ${object.type}`);
  return handler;
}
