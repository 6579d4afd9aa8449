import { FairShare } from "../fair-share.ts";

/** One user's handle for acquiring socket slots. */
export interface ServerSlots<Server> {
  /** Acquires a slot for a socket to `server`. Returns false if this user is at its limit. */
  take(server: Server): boolean;
  release(server: Server): void;
}

/**
 * Divides a fixed number of socket slots among servers, then divides each server's share among its users.
 * This keeps unanswered queries to one server, or from one user, from using up every slot. One user gets at
 * most a third of all slots for a given server, leaving room for new servers and users.
 */
export class SocketSlots<Server, User> {
  readonly #servers: FairShare<Server>;
  readonly #users = new Map<Server, Map<User, number>>();

  constructor(slots: number) {
    this.#servers = new FairShare(slots);
  }

  /** Returns a handle that acquires slots on behalf of `user`. */
  of(user: User): ServerSlots<Server> {
    return { take: (server) => this.#take(server, user), release: (server) => this.#release(server, user) };
  }

  #take(server: Server, user: User): boolean {
    const users = this.#users.get(server) ?? new Map<User, number>();
    const taken = users.get(user) ?? 0;
    // Apply the FairShare rule within the server's quota: a user may hold only as many slots as remain.
    if (taken >= this.#servers.free - this.#servers.takenBy(server)) return false;
    this.#servers.take(server);
    users.set(user, taken + 1);
    this.#users.set(server, users);
    return true;
  }

  #release(server: Server, user: User): void {
    const users = this.#users.get(server);
    const taken = users?.get(user);
    if (users === undefined || taken === undefined) return;
    this.#servers.release(server);
    if (taken > 1) users.set(user, taken - 1);
    else users.delete(user);
    if (users.size === 0) this.#users.delete(server);
  }
}
