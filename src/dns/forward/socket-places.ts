import { FairShare } from "../fair-share.ts";

/** One user's handle for acquiring socket slots. */
export interface ServerPlaces<Server> {
  /** Acquires a slot for a socket to `server`. Returns false if this user is at its limit. */
  take(server: Server): boolean;
  release(server: Server): void;
}

/**
 * Shares a fixed number of socket slots among servers, and each server's slots among its users. Neither an
 * unresponsive server nor a user whose queries go unanswered can exhaust them. One user gets at most a third
 * of all slots for a given server, leaving room for new servers and users.
 */
export class SocketPlaces<Server, User> {
  readonly #servers: FairShare<Server>;
  readonly #users = new Map<Server, Map<User, number>>();

  constructor(places: number) {
    this.#servers = new FairShare(places);
  }

  /** The number of slots in use. */
  get taken(): number {
    return this.#servers.taken;
  }

  /** Returns a handle that acquires slots on behalf of `user`. */
  of(user: User): ServerPlaces<Server> {
    return { take: (server) => this.#take(server, user), release: (server) => this.#release(server, user) };
  }

  #take(server: Server, user: User): boolean {
    const users = this.#users.get(server) ?? new Map<User, number>();
    const own = users.get(user) ?? 0;
    // Apply the FairShare rule within the server's quota: a user may hold only as many slots as remain.
    if (own >= this.#servers.left - this.#servers.takenBy(server)) return false;
    this.#servers.take(server);
    users.set(user, own + 1);
    this.#users.set(server, users);
    return true;
  }

  #release(server: Server, user: User): void {
    const users = this.#users.get(server);
    const own = users?.get(user);
    if (users === undefined || own === undefined) return;
    this.#servers.release(server);
    if (own > 1) users.set(user, own - 1);
    else users.delete(user);
    if (users.size === 0) this.#users.delete(server);
  }
}
