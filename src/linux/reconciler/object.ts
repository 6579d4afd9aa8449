import { deepEqual, WeftError } from "../../core/index.ts";
import {
  compare,
  type Difference,
  type Effect,
  type Identity,
  identityOf,
  type KernelObject,
  parentsOf,
  peerIdentitiesOf,
} from "../kernel/index.ts";

/**
 * An in-process resource, such as a listening socket or a published DNS name. It cannot be read back from the
 * kernel and disappears when the process exits.
 */
export interface ResourceObject {
  readonly kind: "resource";
  /** The type of the {@link ResourceHandler} that acquires the object. */
  readonly type: string;
  /** Unique within its type. */
  readonly id: string;
  /** Plain data for the handler. Changing it triggers an update of the object. */
  readonly spec: unknown;
  /** Identities of the kernel objects that must exist before this object is acquired. */
  readonly within: readonly Identity[];
}

/** Any object that a plan can contain. */
export type PlannedObject = KernelObject | ResourceObject;

/** A desired object and the side effects of creating and removing it. @experimental */
export interface Wanted {
  readonly object: PlannedObject;
  /** Effects to run after the object is created or changed. */
  readonly effects?: readonly Effect[];
  /** Effects to run after the object loses its last owner and is removed, or its value is replaced. */
  readonly effectsWhenGone?: readonly Effect[];
}

/** An object owner: `network:ID`, `endpoint:ID`, `sandbox:ID`, or `host:NAME` for host-wide objects. */
export type OwnerId = string;

export function identityOfPlanned(object: PlannedObject): Identity {
  if (object.kind !== "resource") return identityOf(object);
  return `resource ${object.type} ${object.id}` as Identity; // no kernel object is of this kind
}

/** Returns the identities of objects created along with `object`, i.e. a veth peer. */
export function peerIdentitiesOfPlanned(object: PlannedObject): readonly Identity[] {
  return object.kind === "resource" ? [] : peerIdentitiesOf(object);
}

/** Returns the identity of `object` followed by those of any objects created along with it. */
export function allIdentitiesOf(object: PlannedObject): readonly Identity[] {
  return [identityOfPlanned(object), ...peerIdentitiesOfPlanned(object)];
}

/** Returns the identities of the parents that must exist before `object`, such as its namespace. */
export function parentsOfPlanned(object: PlannedObject): readonly Identity[] {
  return object.kind === "resource" ? object.within : parentsOf(object);
}

/** Compares two objects that have the same identity. */
export function comparePlanned(wanted: PlannedObject, found: PlannedObject): Difference {
  if (wanted.kind === "resource" || found.kind === "resource")
    return deepEqual(wanted, found) ? "none" : "in-place";
  return compare(wanted, found);
}

/** Acquires and releases one type of in-process resource, such as listening sockets. */
export interface ResourceHandler {
  readonly type: string;
  /** The position of these objects in the creation order. See diff.ts. */
  readonly rank: number;
  /**
   * Whether {@link acquire} may run concurrently with other acquisitions of the same rank and with later
   * kernel steps. If true, `acquire` must set up whatever those steps need before its first `await`.
   */
  readonly concurrent?: boolean;
  /** Acquires the resource. On failure, it must release anything that it already acquired. */
  acquire(object: ResourceObject): Promise<void>;
  /**
   * Updates a resource in place, leaving it unchanged on failure. If this method is omitted, the old resource
   * is released and the new one acquired.
   */
  change?(object: ResourceObject, previous: ResourceObject): Promise<void>;
  release(object: ResourceObject): Promise<void>;
}

/** A reconciler's handlers, keyed by type. */
export type ResourceHandlers = ReadonlyMap<string, ResourceHandler>;

/** Returns the handler for an in-process resource. Throws INTERNAL if none is registered. */
export function handlerOf(handlers: ResourceHandlers, object: ResourceObject): ResourceHandler {
  const handler = handlers.get(object.type);
  if (handler === undefined)
    throw new WeftError("INTERNAL", `no handler for resources of type ${object.type}`);
  return handler;
}
