import type { TestNetns } from "../../test/support/netns-fixture.ts";

/** The namespaces for a comparison benchmark, to be created by `withNetns`. */
export const lanNames = ["switch", "client", "docker", "weft"] as const;

type LanNamespaces = Readonly<Record<(typeof lanNames)[number], TestNetns>>;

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
};

/**
 * Connects the client and hosts through a bridge. The bridge gets its own namespace because bridged frames
 * traverse that namespace's iptables rules, and dockerd's rules drop unknown traffic.
 */
export function setUpLan(namespaces: LanNamespaces): void {
  for (const one of Object.values(namespaces)) one.exec("ip", "link", "set", "lo", "up");
  const { switch: middle } = namespaces;
  addBridge(middle, "lan0");
  for (const name of ["client", "docker", "weft"] as const) {
    addVeth(middle, name, namespaces[name], "eth0", `${lanAddresses[name]}/24`);
    middle.exec("ip", "link", "set", name, "master", "lan0");
  }
}

export function addBridge(where: TestNetns, name: string): void {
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
