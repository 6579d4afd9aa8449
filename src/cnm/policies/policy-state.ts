import type { Id, IpAddress } from "../../core/index.ts";
import type { PolicyPlan } from "../../policy/index.ts";
import type { OwnerId, Wanted } from "../../reconciler/index.ts";
import type { NetworkRecord } from "../records/records.ts";
import type { Member } from "./member.ts";

/** What a controller knows about policies and flows besides its records. A restart forgets it. */
export interface PolicyState {
  /** How many watch the flows of each network. */
  readonly watchers: Map<Id, number>;
  /** By the id of the sandbox. */
  readonly lookups: Map<Id, SandboxLookups>;
  /** The containers that have left a network with policies or watchers lately, oldest first. Their flows last longer than they do. */
  departed: readonly (Stay & { readonly left: number })[];
  /** The owners that the policies have given objects. */
  readonly owners: Set<OwnerId>;
  planned: Planned | undefined;
  /** Rises with each change of {@link watchers}. */
  revision: number;
  /** Set while the policies' records change. It never rejects. */
  changing: Promise<void> | undefined;
}

/** The last plans of the policies. */
export interface Planned {
  /** The sum of the revisions of the records and of the watchers from which they were made. */
  readonly revision: number;
  readonly wanted: Map<OwnerId, readonly Wanted[]>;
  readonly byNetwork: ReadonlyMap<Id, PolicyPlan>;
  /** By the ids of the endpoints. */
  readonly stays: ReadonlyMap<Id, Stay>;
}

/** A container of this host on a network. */
export interface Stay {
  readonly network: NetworkRecord;
  readonly member: Member;
}

/** What one sandbox has asked weft's resolver about the outside. Both maps have their oldest entry first. */
export interface SandboxLookups {
  /** The names under which it has got each address. */
  readonly names: Map<IpAddress, readonly string[]>;
  /** How often each name was refused, and when first, in ms since 1970. */
  readonly refused: Map<string, { readonly count: number; readonly first: number }>;
  /** How many refusals were not noted. */
  lost: number;
}

/** Returns the state of a controller that has just been opened. */
export function newPolicyState(): PolicyState {
  return {
    watchers: new Map(),
    lookups: new Map(),
    departed: [],
    owners: new Set(),
    planned: undefined,
    revision: 0,
    changing: undefined,
  };
}
