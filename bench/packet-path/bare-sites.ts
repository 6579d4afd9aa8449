import { setSysctl } from "../../test/e2e/uplink.ts";
import { type TestNetns, withNetns } from "../../test/support/netns-fixture.ts";
import { addBridge, addVeth } from "../peers/lan.ts";
import {
  addresses,
  directPath,
  hostPath,
  type Peer,
  ports,
  singleHostSite,
  type WithSite,
  wireSecondHost,
  wireUplink,
} from "./site.ts";

/** Matches the overlay MTU of weft and Docker. */
const overlayMtu = "1450";

/** A host with one NAT rule in each direction and no firewall. */
export const bareHost: WithSite = (work) =>
  withNetns(["host", "external", "server"], ({ host, external, server }) => {
    wireUplink(host, external);
    addBridge(host, "br0");
    host.exec("ip", "address", "add", "10.1.0.1/24", "dev", "br0");
    const container = attach(host, "br0", server, "10.1.0.2");
    server.exec("ip", "route", "add", "default", "via", "10.1.0.1");
    setSysctl(host, "net/ipv4/ip_forward", "1");
    host.exec(
      "nft",
      `table ip nat {
        chain inbound {
          type nat hook prerouting priority dstnat
          meta l4proto { tcp, udp } th dport ${ports.published} dnat to ${container.address}:${ports.target}
        }
        chain outbound {
          type nat hook postrouting priority srcnat
          oifname up0 masquerade
        }
      }`,
    );
    return work(singleHostSite(host, external, container));
  });

/** Two hosts with a VXLAN tunnel, no rules and no connection tracking. */
export const bareCluster: WithSite = (work) =>
  withNetns(6, ([first, second, client, server, near, far]) => {
    wireSecondHost(first, second);
    addBridge(first, "br0");
    addOverlay(first, addresses.firstHost, addresses.secondHost);
    addOverlay(second, addresses.secondHost, addresses.firstHost);
    return work({
      bridgeNamespaces: [first.path, second.path],
      paths: {
        Bridge: directPath(
          attach(first, "br0", client, "10.1.0.1"),
          attach(first, "br0", server, "10.1.0.2"),
        ),
        Overlay: directPath(
          attach(first, "overlay0", near, "10.2.0.1", overlayMtu),
          attach(second, "overlay0", far, "10.2.0.2", overlayMtu),
        ),
        "Host to host": hostPath(first, second),
      },
    });
  });

function addOverlay(host: TestNetns, local: string, remote: string): void {
  const vxlan = ["type", "vxlan", "id", "42", "local", local, "remote", remote, "dstport", "4789"];
  addBridge(host, "overlay0");
  host.exec("ip", "link", "add", "vx0", "mtu", overlayMtu, "master", "overlay0", "up", ...vxlan);
}

function attach(host: TestNetns, bridge: string, container: TestNetns, address: string, mtu = "1500"): Peer {
  addVeth(host, container.name, container, "eth0", `${address}/24`);
  host.exec("ip", "link", "set", container.name, "mtu", mtu, "master", bridge);
  container.exec("ip", "link", "set", "eth0", "mtu", mtu);
  return { netns: container.path, address };
}
