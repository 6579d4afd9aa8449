/**
 * A secret of the cluster that is replaced from time to time, without any moment at which two nodes do not understand each
 * other: first all nodes learn to receive with the new one, then all send with it, then the old one goes.
 */
export interface Ring<T> {
  /** The member to send or sign with comes first. The nodes accept all of them. */
  readonly members: readonly [T, ...T[]];
  /** How often the ring has changed. Each node tells the managers the last revision that it follows. */
  readonly revision: number;
  /** Time of the last change, in ms since 1970. */
  readonly changed: number;
}

/** The number of changes by which a new member replaces the old one. */
const steps = 3;

/** Returns a ring with its first member. */
export function newRing<T>(member: T, now: number): Ring<T> {
  return { members: [member], revision: 0, changed: now };
}

/** Returns a ring with one member, and with a revision that no earlier ring of the cluster had. */
export function restarted<T>(member: T, now: number): Ring<T> {
  return { ...newRing(member, now), revision: Math.floor(now) * steps };
}

/** Whether no replacement is under way. */
export function isSettled({ revision }: Ring<unknown>): boolean {
  return revision % steps === 0;
}

/** Whether the ring's next change drops the old member. */
export function dropsNext({ revision }: Ring<unknown>): boolean {
  return revision % steps === steps - 1;
}

/** Returns the ring after its next change. The first of the three changes adds the member that `create` returns. */
export function turned<T>({ members, revision }: Ring<T>, create: () => T, now: number): Ring<T> {
  const [first, second] = members;
  const next = { revision: revision + 1, changed: now };
  if (second === undefined) return { ...next, members: [first, create()] };
  return { ...next, members: revision % steps === 1 ? [second, first] : [first] };
}
