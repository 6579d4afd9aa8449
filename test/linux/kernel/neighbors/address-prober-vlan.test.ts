import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress, parseMac, systemClock } from "../../../../src/core/index.ts";
import { AddressProber } from "../../../../src/linux/kernel/index.ts";
import { needsKernel } from "../../../support/needs-kernel.ts";
import { withNetns } from "../../../support/netns-fixture.ts";
import { linkOf } from "../../../support/packets/index.ts";

needsKernel("802.1Q");

test("an address in use on one VLAN is free on the parent link and on other VLANs", async () => {
  await withNetns(["host", "machine"], async ({ host, machine }) => {
    const mac = parseMac("02:00:00:00:00:90");
    const addresses = [parseAddress("192.0.2.5"), parseAddress("2001:db8::5")];
    host.exec(
      "ip",
      "link",
      "add",
      "w0",
      "type",
      "veth",
      "peer",
      "name",
      "w0",
      "address",
      mac,
      "netns",
      machine.path,
    );
    for (const one of [host, machine]) {
      one.exec("ip", "link", "set", "w0", "up");
      for (const vlan of ["10", "20"])
        one.exec("ip", "link", "add", "link", "w0", "name", `w0.${vlan}`, "up", "type", "vlan", "id", vlan);
    }
    // Without arp_ignore, Linux answers ARP for all its addresses on every link.
    machine.exec("sysctl", "-qw", "net.ipv4.conf.all.arp_ignore=1");
    machine.exec("ip", "address", "add", "192.0.2.5/24", "dev", "w0.10");
    machine.exec("ip", "address", "add", "2001:db8::5/64", "dev", "w0.10", "nodad");
    // Generate ARP traffic on VLAN 10. Probes on other links must not mistake it for a conflict.
    const pinger = machine.start("busybox", ["sh", "-c", "while :; do ping -c 1 -W 1 192.0.2.77; done"], {
      stdio: "ignore",
    });
    const prober = new AddressProber(host.fd, systemClock);
    const conflicts = async (link: string) => {
      const found = await prober.probe(linkOf(host.path, link), { addresses, ours: [], windowMs: 400 });
      return [...found].sort((a, b) => (a.address < b.address ? -1 : 1));
    };
    const expected = addresses.map((address) => ({ address, mac }));
    let found = await conflicts("w0.10");
    for (let i = 0; i < 30 && found.length < 2; i++) found = await conflicts("w0.10"); // new links can take a moment
    assert.deepEqual(found, expected);
    for (const link of ["w0", "w0.20"]) assert.deepEqual(await conflicts(link), [], link);
    pinger.kill("SIGKILL");
  });
});
