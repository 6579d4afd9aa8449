import { type IpAddress, throwAll, WeftError } from "../../core/index.ts";
import { type EphemeralSettings, portsAfter } from "./ephemeral-ports.ts";
import { type BindFailure, bindError, formatHostPort, type HostPort } from "./port-binding.ts";
import type { PortProtocol } from "./port-protocol.ts";
import type { PortBinding, PortRange, PortSpec } from "./port-records.ts";
import type { PortSockets } from "./port-sockets.ts";
import { formatRange } from "./port-spec.ts";
import { PortTable } from "./port-table.ts";

/** A request to publish a container port. */
export interface PortRequest {
  readonly spec: PortSpec;
  /** Host addresses to publish on, overriding the address in `spec`. All share the same host port. */
  readonly hostAddresses: readonly IpAddress[];
}

/** The ID of the sandbox that owns a port. */
export type PortOwner = string;

/** A binding that could not be restored, and the reason. */
export interface TakenPort {
  readonly binding: PortBinding;
  readonly reason: WeftError;
}

export interface HostPortsInit {
  readonly sockets: PortSockets;
  /** Called at most once per allocation, and only if an ephemeral port is needed. */
  readonly settings: () => EphemeralSettings;
  /** The most recently allocated ephemeral port per protocol. Allocation resumes after it. */
  readonly last?: ReadonlyMap<PortProtocol, number>;
  /** Called before ports are reserved, so that the proxy service can start up in parallel. */
  readonly onReserve?: () => void;
}

/** The socket that reserves a port. One dual-stack socket may cover both 0.0.0.0 and ::. */
export interface PortSocket {
  /** A listening TCP or bound UDP socket, open until the port is released. Undefined if none is needed. */
  readonly fd: number | undefined;
  /** The socket's host port, such as `0.0.0.0:80/tcp`. A dual-stack socket uses its IPv4 name. */
  readonly name: string;
}

interface Reservation {
  readonly binding: PortBinding;
  readonly owner: PortOwner;
  readonly socket: SharedSocket;
}

/** The sandbox on whose behalf ports are being reserved. */
interface Claimant {
  readonly owner: PortOwner;
  /** Whether a port is set aside for another sandbox. */
  readonly isSetAside: (hostPort: HostPort) => boolean;
  /** Allows binding to an address that the host does not have yet, such as during boot. */
  readonly early: boolean;
}

const noneSetAside = () => false;

interface SharedSocket extends PortSocket {
  readonly reservations: Set<Reservation>;
}

/**
 * Allocates host ports for publishing. Each port is reserved by binding a socket, which both proves that it
 * is free and stops other processes from taking it. HostPorts owns these sockets, even while a proxy is using
 * them.
 */
export class HostPorts {
  readonly #sockets: PortSockets;
  readonly #settings: () => EphemeralSettings;
  readonly #onReserve: () => void;
  readonly #table = new PortTable<Reservation>();
  readonly #last: Map<PortProtocol, number>;
  #isInBatch = false;

  constructor({ sockets, settings, last = new Map(), onReserve = () => {} }: HostPortsInit) {
    this.#last = new Map(last);
    this.#sockets = sockets;
    this.#settings = settings;
    this.#onReserve = onReserve;
  }

  /** The last allocated ephemeral port of each protocol. */
  get last(): ReadonlyMap<PortProtocol, number> {
    return this.#last;
  }

  get bindings(): readonly PortBinding[] {
    return [...this.#table.values()].map(({ binding }) => binding);
  }

  get size(): number {
    return this.#table.size;
  }

  /** Whether `owner` has reserved exactly this address and port. */
  has(owner: PortOwner, hostPort: HostPort): boolean {
    return this.#table.get(hostPort)?.owner === owner;
  }

  /**
   * Atomically reserves a host port for each request on all of its addresses, and returns the bindings in
   * request order. `isSetAside` identifies ports saved for other sandboxes, which count as in use. Throws
   * PORT_IN_USE, PORTS_EXHAUSTED, HOST_ADDRESS_MISSING or KernelError.
   */
  allocate(
    owner: PortOwner,
    requests: readonly PortRequest[],
    isSetAside: (hostPort: HostPort) => boolean = noneSetAside,
  ): readonly PortBinding[] {
    const claimant = { owner, isSetAside, early: false };
    const bindings: PortBinding[] = [];
    let known: EphemeralSettings | undefined;
    const settings = () => {
      known ??= this.#settings();
      return known;
    };
    this.#onReserve();
    const count = requests.reduce((sum, { hostAddresses }) => sum + hostAddresses.length, 0);
    return this.#sockets.batch(count, () => {
      try {
        for (const request of requests) bindings.push(...this.#allocate(claimant, request, settings));
        return bindings;
      } catch (error) {
        this.release(owner, bindings);
        throw error;
      }
    });
  }

  /**
   * Runs `work`, which reserves about `count` ports for multiple owners, entering the host network namespace
   * only once. Throws KernelError.
   */
  batch<T>(count: number, work: () => T): T {
    this.#onReserve(); // first, or a thread started in the batch would inherit the host namespace
    this.#isInBatch = true;
    try {
      return this.#sockets.batch(count, work);
    } finally {
      this.#isInBatch = false;
    }
  }

  /**
   * Restores specific bindings after a restart, keeping any that `owner` already holds. Ports on a missing
   * address become reachable once the address appears. Returns the bindings that failed because the port is
   * in use or the host has no IPv6. On any other failure, rolls back the new reservations and throws
   * KernelError.
   */
  reserve(owner: PortOwner, bindings: readonly PortBinding[]): readonly TakenPort[] {
    const claimant = { owner, isSetAside: noneSetAside, early: true };
    const taken: TakenPort[] = [];
    const reserved: PortBinding[] = [];
    const isReserved = (binding: PortBinding) => {
      const reservation = this.#table.get(binding);
      return reservation?.owner === owner && reservation.binding.port === binding.port;
    };
    const missing = bindings.filter((binding) => !isReserved(binding));
    if (missing.length === 0) return taken;
    if (!this.#isInBatch) this.#onReserve();
    return this.#sockets.batch(missing.length, () => {
      try {
        let at = 0;
        for (let one = missing[at]; one !== undefined; one = missing[at]) {
          const outcome = this.#takeNext(claimant, one, missing[at + 1]);
          if (typeof outcome === "number") {
            reserved.push(...missing.slice(at, at + outcome));
            at += outcome;
          } else {
            if (!isReserved(one)) taken.push({ binding: one, reason: bindError(outcome) });
            at++;
          }
        }
        return taken;
      } catch (error) {
        this.release(owner, reserved);
        throw error;
      }
    });
  }

  /**
   * Releases `owner`'s ports, ignoring bindings it does not hold. If a released port shared a socket, the
   * remaining port gets a new one (see {@link socketOf}). Tries every port before throwing any errors.
   */
  release(owner: PortOwner, bindings: readonly PortBinding[]): void {
    const errors: unknown[] = [];
    const sockets = new Set<SharedSocket>();
    for (const binding of bindings) {
      const reservation = this.#table.get(binding);
      if (reservation?.owner !== owner) continue;
      this.#table.delete(binding);
      reservation.socket.reservations.delete(reservation);
      sockets.add(reservation.socket);
    }
    for (const { fd, reservations } of sockets) {
      try {
        if (fd === undefined) continue;
        if (reservations.size === 0) this.#sockets.close(fd);
        else this.#sockets.batch(reservations.size, () => this.#splitSocket(fd, [...reservations]));
      } catch (error) {
        errors.push(error);
      }
    }
    throwAll("releasing host ports", errors);
  }

  /** Undoes {@link allocate}. Unlike {@link release}, skips ports that have since been reserved again. */
  releaseAllocated(owner: PortOwner, bindings: readonly PortBinding[]): void {
    this.release(
      owner,
      bindings.filter((binding) => this.#table.get(binding)?.binding === binding),
    );
  }

  /**
   * Returns the socket that reserves one of `owner`'s ports. It is valid until any port sharing the socket is
   * released. Throws INTERNAL if the port is not reserved.
   */
  socketOf(owner: PortOwner, binding: PortBinding): PortSocket {
    const reservation = this.#table.get(binding);
    if (reservation?.owner === owner) return reservation.socket;
    throw new WeftError("INTERNAL", `the host port ${formatHostPort(binding)} is not reserved`);
  }

  /** Releases all ports. */
  close(): void {
    const owners = new Set([...this.#table.values()].map(({ owner }) => owner));
    for (const owner of owners) this.release(owner, this.bindings);
  }

  #allocate(
    claimant: Claimant,
    request: PortRequest,
    settings: () => EphemeralSettings,
  ): readonly PortBinding[] {
    const range = request.spec.hostPorts;
    if (range !== undefined && range.first === range.last)
      return this.#allocateExactly(claimant, request, range.first);
    return range === undefined
      ? this.#allocateEphemeral(claimant, request, settings())
      : this.#allocateFirst(claimant, request, portsIn(range), formatRange(range));
  }

  #allocateExactly(claimant: Claimant, request: PortRequest, hostPort: number): readonly PortBinding[] {
    const bindings = bindingsOf(request, hostPort);
    const failure = this.#takeAll(claimant, bindings);
    if (failure !== undefined) throw bindError(failure);
    return bindings;
  }

  #allocateEphemeral(
    claimant: Claimant,
    request: PortRequest,
    settings: EphemeralSettings,
  ): readonly PortBinding[] {
    const { protocol } = request.spec;
    const ports = portsAfter(this.#last.get(protocol) ?? settings.range.last, settings);
    const bindings = this.#allocateFirst(claimant, request, ports, formatRange(settings.range));
    const hostPort = bindings[0]?.hostPort;
    if (hostPort !== undefined) this.#last.set(protocol, hostPort);
    return bindings;
  }

  /** Reserves the first free port in `ports`. Tries them all, since a busy host may have few left. */
  #allocateFirst(
    claimant: Claimant,
    request: PortRequest,
    ports: Iterable<number>,
    range: string,
  ): readonly PortBinding[] {
    for (const hostPort of ports) {
      const bindings = bindingsOf(request, hostPort);
      const failure = this.#takeAll(claimant, bindings);
      if (failure === undefined) return bindings;
      if (failure.why === "no-address") throw bindError(failure); // no other port would help
    }
    const where = request.hostAddresses.join(" and ");
    throw new WeftError(
      "PORTS_EXHAUSTED",
      `all ports are allocated: no free port in ${range}/${request.spec.protocol} on ${where}`,
    );
  }

  /** Reserves all bindings or none. Returns the reason if one cannot be reserved. */
  #takeAll(claimant: Claimant, bindings: readonly PortBinding[]): BindFailure | undefined {
    let taken = 0;
    try {
      for (let one = bindings[taken]; one !== undefined; one = bindings[taken]) {
        const outcome = this.#takeNext(claimant, one, bindings[taken + 1]);
        if (typeof outcome !== "number") return outcome;
        taken += outcome;
      }
      return undefined;
    } finally {
      if (taken < bindings.length) this.release(claimant.owner, bindings.slice(0, taken));
    }
  }

  /**
   * Reserves `one`. If `next` is the same port in the other address family, a dual-stack socket reserves
   * both, saving time and a descriptor. Returns the number of bindings reserved, or the reason for the
   * failure.
   */
  #takeNext(claimant: Claimant, one: PortBinding, next: PortBinding | undefined): 1 | 2 | BindFailure {
    if (next !== undefined && this.#takeDualStack(claimant, one, next)) return 2;
    return this.#take(claimant, one) ?? 1;
  }

  #take({ owner, isSetAside, early }: Claimant, binding: PortBinding): BindFailure | undefined {
    if (this.#table.conflicts(binding) || isSetAside(binding)) return { hostPort: binding, why: "published" };
    const opened = this.#sockets.open(binding, { early });
    if (opened.kind !== "open") return { hostPort: binding, why: opened.kind };
    this.#record(owner, opened.fd, [binding]);
    return undefined;
  }

  /** Reserves a matching pair of IPv4 and IPv6 bindings with one socket. Returns false if it cannot. */
  #takeDualStack({ owner, isSetAside }: Claimant, v4: PortBinding, v6: PortBinding): boolean {
    const { protocol, hostPort } = v4;
    if (protocol === "sctp" || protocol !== v6.protocol || hostPort !== v6.hostPort) return false;
    if (v4.hostAddress !== "0.0.0.0" || v6.hostAddress !== "::") return false;
    if (this.#table.conflicts(v4) || this.#table.conflicts(v6)) return false;
    if (isSetAside(v4) || isSetAside(v6)) return false;
    const fd = this.#sockets.openDualStack({ protocol, hostPort });
    if (fd === undefined) return false;
    this.#record(owner, fd, [v4, v6]);
    return true;
  }

  #record(owner: PortOwner, fd: number | undefined, bindings: readonly [PortBinding, PortBinding?]): void {
    const socket: SharedSocket = { fd, name: formatHostPort(bindings[0]), reservations: new Set() };
    for (const binding of bindings) {
      if (binding === undefined) continue;
      const reservation = { binding, owner, socket };
      socket.reservations.add(reservation);
      this.#table.add(binding, reservation);
    }
  }

  /** Rebinds the remaining ports of a shared socket individually, which frees the released port. */
  #splitSocket(shared: number, remaining: readonly Reservation[]): void {
    for (const { binding } of remaining) this.#table.delete(binding);
    this.#sockets.close(shared);
    for (const { binding, owner } of remaining) {
      const failure = this.#take({ owner, isSetAside: noneSetAside, early: true }, binding);
      if (failure !== undefined) throw bindError(failure); // another process took the port in between
    }
  }
}

function bindingsOf({ spec, hostAddresses }: PortRequest, hostPort: number): readonly PortBinding[] {
  const { protocol, port } = spec;
  return hostAddresses.map((hostAddress) => ({ protocol, hostAddress, hostPort, port }));
}

function* portsIn({ first, last }: PortRange): Generator<number> {
  for (let port = first; port <= last; port++) yield port;
}
