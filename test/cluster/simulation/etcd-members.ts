import type { EtcdMember } from "../../../src/core/store/etcd-client.ts";

/** Whether a member is running and reachable from the member handling the request. */
export type IsReachable = (id: string) => boolean;

/** Membership of a fake etcd cluster. Rejects the same changes as etcd, with the same messages. */
export class EtcdMembers {
  readonly #members = new Map<string, EtcdMember>();
  /** Members that have started before. They cannot rejoin after losing their data. */
  readonly #started = new Set<string>();
  #lastId = 0;

  /** Starts with a single voting member at `url`. */
  constructor(url: string) {
    this.#put([url], false);
  }

  all(): readonly EtcdMember[] {
    return [...this.#members.values()];
  }

  get(id: string): EtcdMember | undefined {
    return this.#members.get(id);
  }

  /**
   * Returns the ID for a new etcd process at `url`. A member with that URL must have been added but not yet
   * started; otherwise the result is undefined.
   */
  claim(url: string): string | undefined {
    const id = this.all().find(({ ID, peerURLs }) => peerURLs.includes(url) && !this.#started.has(ID))?.ID;
    if (id !== undefined) this.#started.add(id);
    return id;
  }

  hasQuorum(isReachable: IsReachable): boolean {
    return isMajority(this.#voters(), isReachable);
  }

  add(peerURLs: readonly string[], isLearner: boolean, isReachable: IsReachable): EtcdMember {
    if (!this.#voters().every(isReachable)) throw new Error("unhealthy cluster");
    if (this.all().some((member) => member.peerURLs.some((url) => peerURLs.includes(url))))
      throw new Error("Peer URLs already exists");
    if (isLearner && this.all().some((member) => member.isLearner))
      throw new Error("too many learner members in cluster");
    return this.#put(peerURLs, isLearner);
  }

  promote(id: string, isReachable: IsReachable): void {
    const { isLearner, ...voter } = this.#find(id);
    if (!isLearner || !isReachable(id))
      throw new Error("can only promote a learner member which is in sync with leader");
    this.#members.set(id, voter);
  }

  update(id: string, peerURLs: readonly string[]): void {
    this.#members.set(id, { ...this.#find(id), peerURLs });
  }

  remove(id: string, isReachable: IsReachable): void {
    const others = this.#voters().filter((one) => one !== id);
    if (!this.#find(id).isLearner && !isMajority(others, isReachable)) throw new Error("unhealthy cluster");
    this.#members.delete(id);
  }

  #put(peerURLs: readonly string[], isLearner: boolean): EtcdMember {
    const member = { ID: String(++this.#lastId), peerURLs, ...(isLearner && { isLearner }) };
    this.#members.set(member.ID, member);
    return member;
  }

  #find(id: string): EtcdMember {
    const member = this.#members.get(id);
    if (member === undefined) throw new Error("member not found");
    return member;
  }

  #voters(): readonly string[] {
    return this.all().flatMap(({ ID, isLearner }) => (isLearner ? [] : [ID]));
  }
}

function isMajority(voters: readonly string[], isReachable: IsReachable): boolean {
  return voters.filter(isReachable).length > voters.length / 2;
}
