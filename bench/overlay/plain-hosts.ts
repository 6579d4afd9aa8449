import type { TestNetns } from "../../test/support/netns-fixture.ts";
import { addVeth } from "../peers/lan.ts";
import { type OverlayHosts, plugHost, underlayOf } from "./hosts.ts";

/** A host namespace and its container's namespace. */
export interface PlainHost {
  readonly host: TestNetns;
  readonly container: TestNetns;
}

/** Matches the overlay MTU of weft and Docker. */
const mtu = "1450";

/**
 * Configures VXLAN manually between hosts `first` and `first + 1`. Each gets a bridge and a VXLAN device,
 * with kernel defaults and no firewall.
 */
export function setUpPlainHosts(
  wires: TestNetns,
  hosts: readonly [PlainHost, PlainHost],
  first: number,
): OverlayHosts {
  for (const [i, { host, container }] of hosts.entries()) {
    const [local, remote] = [underlayOf(first + i).ipv4, underlayOf(first + 1 - i).ipv4];
    plugHost(wires, host, first + i);
    host.exec("ip", "link", "add", "br0", "type", "bridge");
    const vxlan = ["id", "42", "local", local, "remote", remote, "dstport", "4789"];
    host.exec("ip", "link", "add", "vx0", "mtu", mtu, "type", "vxlan", ...vxlan);
    addVeth(host, "veth0", container, "eth0", `10.250.0.${i + 1}/24`);
    container.exec("ip", "link", "set", "eth0", "mtu", mtu);
    for (const link of ["vx0", "veth0"])
      host.exec("ip", "link", "set", link, "mtu", mtu, "master", "br0", "up");
    host.exec("ip", "link", "set", "br0", "up");
  }
  const [{ container: server }, { container: client }] = hosts;
  return { version: "", serverNetns: server.path, clientNetns: client.path, address: "10.250.0.1" };
}
