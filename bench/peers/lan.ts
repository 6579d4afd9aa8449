import { setSysctl } from "../../test/e2e/uplink.ts";
import type { TestNetns } from "../../test/support/netns-fixture.ts";

/** The namespaces for a comparison benchmark, to be created by `withNetns`. */
export const lanNames = [
  "switch",
  "client",
  "docker",
  "weft",
  "router",
  "left",
  "right",
  "nat",
  "behind",
] as const;

export type LanNamespaces = Readonly<Record<(typeof lanNames)[number], TestNetns>>;

/** A client network namespace, and the address it uses to reach the server. */
export interface TrafficPath {
  readonly client: string;
  readonly address: string;
}

/** Host addresses on the shared LAN. */
export const lanAddresses = {
  client: "192.0.2.1",
  docker: "192.0.2.2",
  weft: "192.0.2.3",
  router: "192.0.2.4",
  nat: "192.0.2.5",
};

/**
 * Connects the client and hosts through a bridge. The bridge gets its own namespace because bridged frames
 * traverse that namespace's iptables rules, and dockerd's rules drop unknown traffic.
 */
export function setUpLan(namespaces: LanNamespaces): void {
  for (const one of Object.values(namespaces)) one.exec("ip", "link", "set", "lo", "up");
  const { switch: middle } = namespaces;
  addBridge(middle, "lan0");
  for (const name of ["client", "docker", "weft", "router", "nat"] as const) {
    addVeth(middle, name, namespaces[name], "eth0", `${lanAddresses[name]}/24`);
    middle.exec("ip", "link", "set", name, "master", "lan0");
  }
  // TIME_WAIT sockets could exhaust the default range of about 28,000 ephemeral ports.
  setSysctl(namespaces.client, "net/ipv4/ip_local_port_range", "1024 65535");
}

/** Baseline for container-to-container traffic: a bare veth pair between two namespaces. */
export function setUpVeth({ left, right }: LanNamespaces): TrafficPath {
  addVeth(left, "wire0", right, "wire0", "10.250.0.2/24");
  left.exec("ip", "address", "add", "10.250.0.1/24", "dev", "wire0");
  return { client: left.path, address: "10.250.0.2" };
}

/** Baseline for published ports: routes client traffic to the server without NAT or firewall rules. */
export function setUpRoute({ client, router, right }: LanNamespaces): TrafficPath {
  putBehind(router, right);
  client.exec("ip", "route", "add", "10.251.0.0/24", "via", lanAddresses.router);
  return { client: client.path, address: "10.251.0.2" };
}

/** NAT baseline for published ports: forwards client traffic to the server with a single DNAT rule. */
export function setUpNat({ client, nat, behind }: LanNamespaces): TrafficPath {
  putBehind(nat, behind);
  nat.exec(
    "nft",
    "add table ip t; add chain ip t c { type nat hook prerouting priority dstnat; }; add rule ip t c iifname eth0 dnat to 10.251.0.2",
  );
  return { client: client.path, address: lanAddresses.nat };
}

/** Attaches `server` as 10.251.0.2 to a bridge on `host`, and enables forwarding. */
function putBehind(host: TestNetns, server: TestNetns): void {
  addBridge(host, "inner0");
  host.exec("ip", "address", "add", "10.251.0.1/24", "dev", "inner0");
  addVeth(host, "inner1", server, "inner0", "10.251.0.2/24");
  host.exec("ip", "link", "set", "inner1", "master", "inner0");
  setSysctl(host, "net/ipv4/ip_forward", "1");
  server.exec("ip", "route", "add", "192.0.2.0/24", "via", "10.251.0.1");
}

function addBridge(where: TestNetns, name: string): void {
  where.exec("ip", "link", "add", name, "type", "bridge");
  where.exec("ip", "link", "set", name, "up");
}

/** Connects two namespaces with a veth pair and brings it up. `address` is the peer's, in CIDR form. */
export function addVeth(
  where: TestNetns,
  name: string,
  peer: TestNetns,
  peerName: string,
  address: string,
): void {
  where.exec("ip", "link", "add", name, "type", "veth", "peer", "name", peerName, "netns", peer.path);
  peer.exec("ip", "address", "add", address, "dev", peerName);
  peer.exec("ip", "link", "set", peerName, "up");
  where.exec("ip", "link", "set", name, "up");
}
