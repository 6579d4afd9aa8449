import {
  closingSets,
  type Effect,
  type Identity,
  isOwnTable,
  type KernelObject,
  linkIdentity,
  type ObjectKind,
  policyTableName,
  removedWith,
  removesContents,
} from "../kernel/index.ts";
import type { Belief } from "./belief.ts";
import {
  comparePlanned,
  containersOfPlanned,
  type HeldHandlers,
  handlerOf,
  type PlannedObject,
} from "./object.ts";

/** One step towards the wanted state. */
export type Step =
  | {
      readonly step: "create";
      readonly identity: Identity;
      readonly object: PlannedObject;
      readonly effects: readonly Effect[];
    }
  | {
      readonly step: "change";
      readonly identity: Identity;
      readonly object: PlannedObject;
      readonly former: PlannedObject;
      readonly effects: readonly Effect[];
      /** Set when the step restores the value from before weft. If the object is gone, there is nothing to restore. */
      readonly restores?: true;
    }
  | { readonly step: "delete"; readonly identity: Identity; readonly object: PlannedObject };

/** The steps that turn some existing objects into the wanted ones. */
export interface StepList {
  /** Deletions, from the highest rank to the lowest. */
  readonly deletions: readonly Step[];
  /** Identities without a deletion step of their own: the deletion or rebuild of their container removes them. */
  readonly implied: ReadonlySet<Identity>;
  /** Creations and changes, from the lowest rank to the highest. */
  readonly creations: readonly Step[];
}

/** A wanted object, with the effects of its creation or change. */
interface WantedObject {
  readonly object: PlannedObject;
  readonly effects: readonly Effect[];
}

/** Returns the object that owners want under an identity. */
export type WantedOf = (identity: Identity) => WantedObject | undefined;

/**
 * Compares the existing objects with the wanted ones, for `identities`, and returns the steps to make. When an object
 * has to be created again, so have all objects in it, including those of other owners.
 */
export function diff(
  identities: Iterable<Identity>,
  wantedOf: WantedOf,
  belief: Belief,
  ranks: Ranks,
): StepList {
  const comparison = new Comparison(wantedOf, belief);
  comparison.run(identities);
  const { deletions, creations } = comparison;
  const implied = comparison.implied();
  return {
    deletions: byRank(
      [...deletions.values()].filter(({ identity }) => !implied.has(identity)),
      (object) => -ranks.deletion(object),
    ),
    implied,
    creations: byRank([...creations.values()], ranks.creation),
  };
}

/**
 * Sorts steps by rank and keeps the order within a rank. Grouping the steps first is faster than sorting them all,
 * because there are few ranks.
 */
function byRank(steps: readonly Step[], rankOf: (object: PlannedObject) => number): readonly Step[] {
  const ranked = new Map<number, Step[]>();
  for (const step of steps) {
    const rank = rankOf(step.object);
    const same = ranked.get(rank);
    if (same === undefined) ranked.set(rank, [step]);
    else same.push(step);
  }
  return [...ranked].sort(([a], [b]) => a - b).flatMap(([, same]) => same);
}

/** The state of one {@link diff}: the steps that were decided so far. */
class Comparison {
  readonly deletions = new Map<Identity, Step>();
  readonly creations = new Map<Identity, Step>();
  readonly #wantedOf: WantedOf;
  readonly #belief: Belief;
  /** Objects that disappear with their container, or that have to be released because it disappears. */
  readonly #lost = new Set<Identity>();
  /** Tables whose change also removes all their elements. */
  readonly #rebuilt = new Set<Identity>();
  /** Objects to decide about again, because their container disappears. */
  readonly #queue: Identity[] = [];

  constructor(wantedOf: WantedOf, belief: Belief) {
    this.#wantedOf = wantedOf;
    this.#belief = belief;
  }

  run(identities: Iterable<Identity>): void {
    for (const identity of identities) this.#decide(identity);
    // The loop also visits identities that #decide adds to the queue.
    for (const identity of this.#queue) this.#decide(identity);
  }

  /** Returns the identities that the deletion or rebuild of a container removes. */
  implied(): ReadonlySet<Identity> {
    const implied = new Set<Identity>();
    for (const [identity, { object }] of this.deletions) {
      if (object.kind === "held" || this.#isForeignPort(object)) continue;
      if (removedWith(object).some((container) => this.#isRemovedWith(object, container)))
        implied.add(identity);
    }
    return implied;
  }

  /** Whether the steps so far remove `container`, and `object` with it. */
  #isRemovedWith(object: KernelObject, container: Identity): boolean {
    const identity = this.#belief.providerOf(container);
    if (this.#rebuilt.has(identity)) return true;
    if (!this.deletions.has(identity) && !this.#lost.has(identity)) return false;
    const found = this.#belief.get(identity);
    return found === undefined || found.kind === "held" || removesContents(found, object);
  }

  /**
   * Whether the object is the bridge port of a link that weft did not create. The link outlives the bridge, so its
   * former bridge has to be restored.
   */
  #isForeignPort(object: KernelObject): boolean {
    if (object.kind !== "port") return false;
    const link = this.#belief.get(this.#belief.providerOf(linkIdentity(object.netns, object.link)));
    return link?.kind !== "link" || link.spec.type === "adopted";
  }

  #decide(identity: Identity): void {
    const wanted = this.#wantedOf(identity);
    const found = this.#belief.get(identity);
    if (wanted === undefined) {
      if (found === undefined) return;
      this.deletions.set(identity, { step: "delete", identity, object: found });
      if (found.kind === "held" || removesContents(found)) this.#loseContents(identity);
    } else if (found === undefined || this.#lost.has(identity)) {
      this.#create(identity, wanted);
      if (found === undefined) this.#loseHeldContents(identity);
      // Objects that outlive their container, above all held objects, must be deleted before they can be created again.
      if (found !== undefined) this.deletions.set(identity, { step: "delete", identity, object: found });
    } else {
      this.#change(identity, wanted, found);
    }
  }

  #change(identity: Identity, wanted: WantedObject, found: PlannedObject): void {
    const difference = comparePlanned(wanted.object, found);
    if (difference === "none") return;
    if (difference === "recreate" && this.#lacksForeignParent(wanted.object)) return;
    if (difference !== "in-place") this.#loseContents(identity);
    if (difference === "rebuild") this.#rebuilt.add(identity);
    if (difference === "recreate") {
      this.deletions.set(identity, { step: "delete", identity, object: found });
      this.#create(identity, wanted);
      return;
    }
    const { object, effects } = wanted;
    this.creations.set(identity, { step: "change", identity, object, former: found, effects });
  }

  /**
   * Whether the parent of a wanted link is missing, and weft did not create the parent. It may only have been renamed,
   * with weft's link still on it. Without the parent weft could not create its link again, so the link stays as it is
   * and is reported as drift.
   */
  #lacksForeignParent(wanted: PlannedObject): boolean {
    if (wanted.kind !== "link") return false;
    return containersOfPlanned(wanted).some((container) => {
      if (this.#belief.get(this.#belief.providerOf(container)) !== undefined) return false;
      const parent = this.#wantedOf(container)?.object;
      return parent?.kind === "link" && parent.spec.type === "adopted";
    });
  }

  #create(identity: Identity, { object, effects }: WantedObject): void {
    this.creations.set(identity, { step: "create", identity, object, effects });
  }

  /** Decides again about all objects in a container. */
  #loseContents(identity: Identity): void {
    for (const child of this.#belief.inside(identity)) this.#markLost(child);
  }

  /**
   * Decides again about the held objects in a container that somebody else removed: they are held in an object that no
   * longer exists.
   */
  #loseHeldContents(identity: Identity): void {
    for (const child of this.#belief.inside(identity))
      if (this.#belief.get(child)?.kind === "held") this.#markLost(child);
  }

  #markLost(identity: Identity): void {
    if (this.#lost.has(identity)) return;
    this.#lost.add(identity);
    this.#queue.push(identity);
  }
}

/**
 * The ranks of the kinds. Objects are created from the lowest rank to the highest and deleted in the reverse order, so
 * a kind has a higher rank than the kinds that it needs. Held objects get their rank from their {@link HeldHandler}.
 */
const rankOfKind: Readonly<Record<ObjectKind, number>> = {
  netns: 0,
  file: 1,
  link: 2,
  "bridge-netfilter": 2.5,
  "wireguard-device": 2.5,
  sysctl: 3,
  port: 4,
  address: 5,
  up: 6,
  route: 7,
  neighbour: 7,
  "nft-table": 10,
  "nft-element": 11,
  // It accepts packets that weft's own table has marked.
  "accept-rule": 11.2,
  "ipsec-state": 11.3,
  "ipsec-policy": 11.4,
  fdb: 11.6,
  "wireguard-peer": 11.7,
  "wireguard-route": 11.8,
};

/**
 * Sysctls that let traffic through, such as forwarding, are written after all rules exist and restored before the rules
 * are deleted. A tunnel becomes a port of its bridge at the same time.
 */
const openingRank = 11.5;

/** VLAN links are created first, because macvlan and ipvlan links may be built on them. */
const rankOnParent = { vlan: 2.1, macvlan: 2.2, ipvlan: 2.2 } as const;

/** A route by a gateway comes after the routes to a link: one of those may lead to the gateway. */
const gatewayRouteRank = 7.1;

/** The rules of policies come before all links, so that no container is ever on its network without them. */
const policyRanks = { table: -2, element: -1 } as const;

/** Returns the rank that decides when a kernel object is created. */
export function rankOfObject(object: KernelObject): number {
  if (object.kind === "nft-table" && object.definition.table === policyTableName) return policyRanks.table;
  if (object.kind === "nft-element" && object.table === policyTableName) return policyRanks.element;
  if (object.kind === "link" && "parent" in object.spec) return rankOnParent[object.spec.type];
  if (object.kind === "route" && object.gateway !== undefined) return gatewayRouteRank;
  const opens =
    (object.kind === "sysctl" && object.opensTraffic === true) ||
    (object.kind === "port" && object.tunnel === true);
  return opens ? openingRank : rankOfKind[object.kind];
}

/**
 * What blocks traffic is deleted after the links that could send it: elements of some sets, and IPsec policies, without
 * which the same packets would leave unencrypted. Tables and IPsec states are deleted last.
 */
const closingRank = 1.5;
const lastRank = 1.4;

/**
 * Returns the rank that decides when a kernel object is deleted. It differs from {@link rankOfObject} only for objects
 * that must outlast the links, and for the elements of policies, which have to go at once.
 */
export function deletionRankOfObject(object: KernelObject): number {
  if (object.kind === "nft-table" || object.kind === "ipsec-state") return lastRank;
  const closes =
    object.kind === "ipsec-policy" ||
    (object.kind === "nft-element" && isOwnTable(object.table) && closingSets.has(object.set));
  if (closes) return closingRank;
  return object.kind === "nft-element" ? rankOfKind[object.kind] : rankOfObject(object);
}

/** Ranks of the held objects. A listener exists after its filter, and before the rules that lead to it. Names are published last. */
export const heldRanks = { nameFilter: 7.9, listener: 8, view: 12, name: 13 } as const;

/**
 * Objects of this rank and above let traffic or names in. A deletion removes them before the caller gets its answer,
 * and the others in the background.
 */
export const withdrawnFromRank = rankOfKind["nft-table"];

/** Returns the ranks of any planned object, kernel object or held object. */
export interface Ranks {
  readonly creation: (object: PlannedObject) => number;
  readonly deletion: (object: PlannedObject) => number;
}

/** Returns the ranks for a reconciler with these handlers. */
export function ranksWith(handlers: HeldHandlers): Ranks {
  return {
    creation: (one) => (one.kind === "held" ? handlerOf(handlers, one).rank : rankOfObject(one)),
    deletion: (one) => (one.kind === "held" ? handlerOf(handlers, one).rank : deletionRankOfObject(one)),
  };
}
