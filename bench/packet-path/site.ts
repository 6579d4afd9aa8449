/**
 * A site is a standalone host or a two-node cluster. All sites are wired alike, with direct veth pairs,
 * because a switch would add its own cost to every path:
 *
 *     external client --- first host --- second host (clusters only)
 */
import type { TestNetns } from "../../test/support/netns-fixture.ts";
import { underlayOf } from "../overlay/hosts.ts";
import { addVeth } from "../peers/lan.ts";
import type { Path } from "./timer.ts";

/** The paths, in table order. */
export const pathNames = [
  "Published port, single host",
  "Outbound, single host",
  "Published port, cluster node",
  "Bridge",
  "Overlay",
  "Virtual IP",
  "Routing mesh",
  "Host to host",
] as const;

export type PathName = (typeof pathNames)[number];

export interface Site {
  readonly paths: Readonly<Partial<Record<PathName, Path>>>;
  /** Every network namespace that contains a bridge, for configuring br_netfilter. */
  readonly bridgeNamespaces: readonly string[];
}

/** Builds a site, runs `work`, and removes the site. */
export type WithSite = (work: (site: Site) => Promise<void>) => Promise<void>;

/** A container or host: its network namespace and IPv4 address. */
export interface Peer {
  readonly netns: string;
  readonly address: string;
}

export const addresses = {
  external: "198.51.100.2",
  uplink: "198.51.100.1",
  firstHost: underlayOf(1).ipv4,
  secondHost: underlayOf(2).ipv4,
} as const;

/** The host ports `published` and `mesh` map to `target`. All other paths use `direct`. */
export const ports = { published: 8080, mesh: 9090, target: 80, direct: 81 } as const;

export function wireUplink(host: TestNetns, external: TestNetns): void {
  addVeth(host, "up0", external, "eth0", `${addresses.external}/24`);
  host.exec("ip", "link", "set", "lo", "up");
  host.exec("ip", "address", "add", `${addresses.uplink}/24`, "dev", "up0");
  host.exec("ip", "route", "add", "default", "via", addresses.external);
}

export function wireSecondHost(first: TestNetns, second: TestNetns): void {
  addVeth(first, "eth0", second, "eth0", `${addresses.secondHost}/24`);
  first.exec("ip", "address", "add", `${addresses.firstHost}/24`, "dev", "eth0");
  second.exec("ip", "link", "set", "lo", "up");
  second.exec("ip", "route", "add", "default", "via", addresses.firstHost);
}

export function directPath(client: Pick<Peer, "netns">, { netns, address }: Peer): Path {
  return {
    clientNetns: client.netns,
    serverNetns: netns,
    address,
    port: ports.direct,
    listenPort: ports.direct,
  };
}

/** From the external client, through a port on the first host, to `server`. */
export function publishedPath(external: TestNetns, server: Peer, port: number = ports.published): Path {
  return {
    clientNetns: external.path,
    serverNetns: server.netns,
    address: addresses.uplink,
    port,
    listenPort: ports.target,
  };
}

export function hostPath(first: TestNetns, second: TestNetns): Path {
  return directPath({ netns: first.path }, { netns: second.path, address: addresses.secondHost });
}

/** Describes a standalone host whose container publishes a port. */
export function singleHostSite(host: TestNetns, external: TestNetns, container: Peer): Site {
  return {
    bridgeNamespaces: [host.path],
    paths: {
      "Published port, single host": publishedPath(external, container),
      "Outbound, single host": directPath(container, { netns: external.path, address: addresses.external }),
    },
  };
}
