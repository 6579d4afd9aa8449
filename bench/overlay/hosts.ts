import { plug } from "../../test/e2e/lan.ts";
import type { PlainAddresses } from "../../test/e2e/sandbox-addresses.ts";
import type { TestNetns } from "../../test/netns-fixture.ts";

/** The names of the overlay network, of a container on the first host, and of one on the second host. */
export const [network, server, client] = ["app", "server", "client"];

/** Two hosts with one network over both. */
export interface OverlayHosts {
  readonly version: string;
  /** Paths to the network namespaces of the two containers. */
  readonly serverNetns: string;
  readonly clientNetns: string;
  /** The server's IPv4 address in the network. */
  readonly address: string;
  /** How users start and remove containers on the first host. Absent for namespaces without any program. */
  readonly commands?: Readonly<Record<"run" | "remove", (name: string) => Command>>;
}

/** A program and its arguments. */
export type Command = readonly [program: string, ...args: string[]];

/** Returns the addresses of a host between the hosts. */
export function underlayOf(number: number): PlainAddresses {
  return { ipv4: `192.0.2.${number}`, ipv6: `2001:db8::${number}` };
}

/** Creates the switch `sw0` between the hosts. */
export function addSwitch(wires: TestNetns): void {
  wires.exec("ip", "link", "add", "sw0", "up", "type", "bridge");
}

/** Connects a host to the switch `sw0` between the hosts. */
export function plugHost(wires: TestNetns, host: TestNetns, number: number): void {
  host.exec("ip", "link", "set", "lo", "up");
  plug(wires, host, "eth0", underlayOf(number));
}
