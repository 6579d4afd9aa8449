import { join } from "node:path";
import { createNetns, removeNetns } from "../../../src/linux/kernel/netlink/index.ts";
import type { TestLab } from "../../cli/lab/test-lab.ts";
import { LabNetns, type TestNode } from "../../e2e/cluster/test-cluster.ts";

/**
 * A home NAT router with one address on the lab switch. It accepts only replies from the WAN, and its LAN is
 * always 192.168.1.0/24.
 */
export class Nat extends LabNetns {
  readonly #switch: LabNetns;

  private constructor(lab: TestLab, name: string) {
    super(join(lab.dir, "run/netns", name));
    this.#switch = new LabNetns(join(lab.dir, "run/netns/switch"));
  }

  /** `randomPorts` creates a symmetric NAT. Hosts behind different symmetric NATs can't connect directly. */
  static async create(
    lab: TestLab,
    name: string,
    address: string,
    { randomPorts = false } = {},
  ): Promise<Nat> {
    const nat = new Nat(lab, name);
    createNetns(nat.netns);
    await batch(nat.#switch, [
      `link add ${name} up master switch type veth peer name wan netns ${nat.netns}`,
    ]);
    await batch(nat, [
      "link set wan up",
      `address add ${address}/24 dev wan`,
      "link add lan up type bridge",
      "address add 192.168.1.1/24 dev lan",
    ]);
    await nat.exec("sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward");
    await nat.exec(
      "nft",
      `table ip router {
        chain out { type nat hook postrouting priority 100; oifname wan masquerade ${randomPorts ? "fully-random" : ""}; }
        chain in { type filter hook prerouting priority 0; iifname wan ct state != { established, related } drop; }
      }`,
    );
    return nat;
  }

  /** Moves a node from the lab's switch to this router's LAN. */
  async attach(node: TestNode, address: string): Promise<void> {
    await batch(this.#switch, [`link set ${node.name} netns ${this.netns}`]);
    await batch(this, [`link set ${node.name} up master lan`]);
    await batch(node, [
      "address flush dev eth0",
      `address add ${address}/24 dev eth0`,
      "route replace default via 192.168.1.1",
    ]);
    await node.exec("ip", "-6", "route", "flush", "default");
  }

  /** Changes the public address, as an ISP might. This also drops the router's conntrack entries. */
  moveTo(address: string): Promise<void> {
    return batch(this, ["address flush dev wan", `address add ${address}/24 dev wan`]);
  }

  remove(): void {
    removeNetns(this.netns);
  }
}

async function batch(netns: LabNetns, commands: readonly string[]): Promise<void> {
  for (const command of commands) await netns.exec("ip", ...command.split(" "));
}
