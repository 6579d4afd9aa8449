import { plug } from "../../test/e2e/lan.ts";
import type { PlainAddresses } from "../../test/e2e/sandbox-addresses.ts";
import type { TestNetns } from "../../test/support/netns-fixture.ts";

/** Names of the overlay network and of the containers on the first and second host. */
export const [network, server, client] = ["app", "server", "client"];

/** Two hosts connected by an overlay network. */
export interface OverlayHosts {
  readonly version: string;
  /** Path to the client container's network namespace. */
  readonly clientNetns: string;
  /** CLI commands to start and remove containers on the first host. */
  readonly commands: Readonly<Record<"run" | "remove", (name: string) => Command>>;
}

export type Command = readonly [program: string, ...args: string[]];

export function underlayOf(number: number): PlainAddresses {
  return { ipv4: `192.0.2.${number}`, ipv6: `2001:db8::${number}` };
}

/** Creates the underlay switch, `sw0`. */
export function addSwitch(underlay: TestNetns): void {
  underlay.exec("ip", "link", "add", "sw0", "up", "type", "bridge");
}

/** Connects a host to the underlay switch. */
export function plugHost(underlay: TestNetns, host: TestNetns, number: number): void {
  host.exec("ip", "link", "set", "lo", "up");
  plug(underlay, host, "eth0", underlayOf(number));
}
