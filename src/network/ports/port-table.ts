import { familyOf, type IpAddress, maxPort } from "../../core/index.ts";
import { type HostPort, isUnspecified } from "./port-binding.ts";
import type { PortProtocol } from "./port-protocol.ts";

interface Entry<T> {
  readonly hostAddress: IpAddress;
  readonly value: T;
}

/**
 * A table of reserved host ports. Conflicts follow the kernel's rule: an address conflicts with itself and
 * with its family's wildcard address (0.0.0.0 or ::). IPv4 and IPv6 never conflict.
 */
export class PortTable<T> {
  /** Keyed by protocol, family and port. Most lists contain a single address. */
  readonly #entries = new Map<PortKey, Entry<T>[]>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Whether `wanted` conflicts with a reserved host port. */
  conflicts(wanted: HostPort): boolean {
    const entries = this.#entries.get(keyOf(wanted));
    return entries?.some((one) => overlap(one.hostAddress, wanted.hostAddress)) === true;
  }

  /** Returns the value stored for an exact address and port match. */
  get(hostPort: HostPort): T | undefined {
    return this.#entries.get(keyOf(hostPort))?.find((one) => one.hostAddress === hostPort.hostAddress)?.value;
  }

  /** Adds a host port. The caller must check for conflicts first. */
  add(hostPort: HostPort, value: T): void {
    const key = keyOf(hostPort);
    const entry = { hostAddress: hostPort.hostAddress, value };
    const entries = this.#entries.get(key);
    if (entries === undefined) this.#entries.set(key, [entry]);
    else entries.push(entry);
    this.#size++;
  }

  /** Removes a host port. Does nothing if it is not recorded. */
  delete(hostPort: HostPort): void {
    const key = keyOf(hostPort);
    const entries = this.#entries.get(key);
    const index = entries?.findIndex((one) => one.hostAddress === hostPort.hostAddress) ?? -1;
    if (entries === undefined || index < 0) return;
    entries.splice(index, 1);
    if (entries.length === 0) this.#entries.delete(key);
    this.#size--;
  }

  *values(): Generator<T> {
    for (const entries of this.#entries.values()) for (const { value } of entries) yield value;
  }
}

export function hostPortsConflict(a: HostPort, b: HostPort): boolean {
  return keyOf(a) === keyOf(b) && overlap(a.hostAddress, b.hostAddress);
}

/** Assumes that both addresses are in the same family. */
function overlap(a: IpAddress, b: IpAddress): boolean {
  return a === b || isUnspecified(a) || isUnspecified(b);
}

/** Protocol, family and port packed into a number, which is a faster Map key than a string. */
type PortKey = number;

const protocolIndex: Readonly<Record<PortProtocol, number>> = { tcp: 0, udp: 1, sctp: 2 };

function keyOf({ protocol, hostAddress, hostPort }: HostPort): PortKey {
  const family = familyOf(hostAddress) === 4 ? 0 : 1;
  return (protocolIndex[protocol] * 2 + family) * (maxPort + 1) + hostPort;
}
