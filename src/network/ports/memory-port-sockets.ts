import type { IpAddress } from "../../core/index.ts";
import { formatHostPort, type HostPort, isUnspecified } from "./port-binding.ts";
import type { DualStackPort, OpenedPort, PortSockets } from "./port-sockets.ts";
import { PortTable } from "./port-table.ts";

const wildcards = ["0.0.0.0" as IpAddress, "::" as IpAddress]; // valid literals

/** In-memory host ports for tests. Can simulate port conflicts and missing host addresses. */
export class MemoryPortSockets implements PortSockets {
  readonly #others = new PortTable<undefined>();
  readonly #own = new PortTable<number>();
  readonly #open = new Map<number, readonly HostPort[]>();
  readonly #missing = new Set<IpAddress>();
  // Higher than any real descriptor, so that real system calls on these numbers fail.
  #nextFd = 1 << 24;

  /** All open ports, formatted and sorted. */
  get opened(): readonly string[] {
    return [...this.#open.values()].flat().map(formatHostPort).sort();
  }

  /** Simulates another process binding a port. Throws RangeError if the port is in use. */
  occupy(hostPort: HostPort): void {
    if (this.#own.conflicts(hostPort) || this.#others.conflicts(hostPort))
      throw new RangeError(`${formatHostPort(hostPort)} is taken`);
    this.#others.add(hostPort, undefined);
  }

  /** Simulates another process releasing a port. */
  vacate(hostPort: HostPort): void {
    this.#others.delete(hostPort);
  }

  /** Simulates removing an address from the host. */
  removeAddress(address: IpAddress): void {
    this.#missing.add(address);
  }

  /** Simulates restoring a removed address. */
  addAddress(address: IpAddress): void {
    this.#missing.delete(address);
  }

  /** Simulates a process exit, which closes all sockets. */
  closeAll(): void {
    for (const fd of [...this.#open.keys()]) this.close(fd);
  }

  batch<T>(_count: number, work: () => T): T {
    return work();
  }

  open(hostPort: HostPort, { early } = { early: false }): OpenedPort {
    const { hostAddress } = hostPort;
    if (!early && this.#missing.has(hostAddress) && !isUnspecified(hostAddress))
      return { kind: "no-address" };
    if (this.#isTaken(hostPort)) return { kind: "taken" };
    return { kind: "open", fd: this.#openAll([hostPort]) };
  }

  openDualStack(port: DualStackPort): number | undefined {
    const both = wildcards.map((hostAddress) => ({ ...port, hostAddress }));
    return both.some((one) => this.#isTaken(one)) ? undefined : this.#openAll(both);
  }

  close(fd: number): void {
    const hostPorts = this.#open.get(fd);
    if (hostPorts === undefined) throw new RangeError(`no port is open on fd ${fd}`);
    for (const hostPort of hostPorts) this.#own.delete(hostPort);
    this.#open.delete(fd);
  }

  #isTaken(hostPort: HostPort): boolean {
    return this.#others.conflicts(hostPort) || this.#own.conflicts(hostPort);
  }

  #openAll(hostPorts: readonly HostPort[]): number {
    const fd = this.#nextFd++;
    for (const hostPort of hostPorts) this.#own.add(hostPort, fd);
    this.#open.set(fd, hostPorts);
    return fd;
  }
}
