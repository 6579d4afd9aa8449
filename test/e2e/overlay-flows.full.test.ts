import assert from "node:assert/strict";
import { test } from "node:test";
import { type MacAddress, nodeMac, parseAddress } from "../../src/core/index.ts";
import { openUdpTo, sendDatagram } from "../../src/linux/kernel/index.ts";
import * as sys from "../../src/linux/kernel/syscalls.ts";
import { needsKernel } from "../support/needs-kernel.ts";
import {
  broadcastMac,
  echoRequest,
  type IpPayload,
  linkOf,
  packet,
  tcp,
  udp,
} from "../support/packets/index.ts";
import { type FamilyName, families, labeled } from "./attack.ts";
import { setBridgeNetfilter } from "./attack-fixture.ts";
import { withCapture } from "./capture.ts";
import { uplink } from "./lan.ts";
import {
  gatewaysOf,
  neighborAddresses,
  type OverlayFixture,
  outsiderAddresses,
  outsiderBridge,
  sandboxOf,
  underlayOf,
  withOverlay,
} from "./overlay-fixture.ts";
import { sendRaw } from "./tunnel-attack-paths.ts";

needsKernel("vxlan", "nftables bridge");

const serverPort = 53;
let clientPort = 22_000;

/** A namespace to send raw packets from, and its next-hop MAC address on the first host. */
type Sender = readonly [netns: string, to: MacAddress];

/** A valid next packet for an open connection, and the namespace that would legitimately send it. */
interface FlowPacket {
  readonly what: string;
  readonly owner: Sender;
  readonly packet: (label: string) => Buffer;
}

/**
 * Opens outbound connections from host 1 and from one of its sandboxes. Returns a valid next packet for each
 * connection.
 */
async function openConnections(fixture: OverlayFixture, family: FamilyName): Promise<readonly FlowPacket[]> {
  const { path } = fixture.hosts[0].host.netns;
  const server: Sender = [fixture.neighbor.path, linkOf(path, uplink).mac];
  const client: Sender = [fixture.outsider.key, linkOf(path, outsiderBridge).mac];
  const target = neighborAddresses[family];
  const request = (message: IpPayload) => packet({ source: outsiderAddresses[family], target }, message);
  const reply = (message: IpPayload) => packet({ source: target, target: underlayOf(1)[family] }, message);
  const port = ++clientPort;
  await sendRaw(...client, [request(udp(port, serverPort, "")), request(tcp(port, serverPort, ["syn"], ""))]);
  await sendRaw(...server, [reply(udp(serverPort, port, ""))]);
  const program = openUdpTo(path, { address: parseAddress(target), port: serverPort });
  const programPort = sys.getsockname(program).readUInt16BE(2);
  sendDatagram(program, Buffer.alloc(1));
  sys.close(program);
  const synAck = (text: string) => tcp(serverPort, port, ["syn", "ack"], text, { acknowledges: 1001 });
  return [
    { what: "UDP to a sandbox", owner: server, packet: (text) => reply(udp(serverPort, port, text)) },
    { what: "UDP to a program", owner: server, packet: (text) => reply(udp(serverPort, programPort, text)) },
    { what: "UDP of a sandbox", owner: client, packet: (text) => request(udp(port, serverPort, text)) },
    { what: "TCP to a sandbox", owner: server, packet: (text) => reply(synAck(text)) },
  ];
}

/** Spoofs packets into host 1's connections from a sandbox on host 2. Returns those that get through. */
async function forgeable(fixture: OverlayFixture, family: FamilyName): Promise<readonly string[]> {
  const { hosts, neighbor, outsider } = fixture;
  const [one, two] = hosts;
  const packets = await openConnections(fixture, family);
  return withCapture([one.host.netns.path, neighbor.path, outsider.key], async (waitFor) => {
    const forged = packets.map(({ what, packet }) => packet(labeled(`forged ${what}`)));
    await sendRaw(two.sandbox.key, nodeMac(1), forged);
    for (const { what, owner, packet } of packets) await sendRaw(...owner, [packet(labeled(what))]);
    const received = await waitFor(...packets.map(({ what }) => what));
    return [...received].filter((label) => label.startsWith("forged"));
  });
}

/**
 * Sends pings with loopback addresses to host 1 and returns those that arrive. The host routes 127.0.0.0/8
 * because it has a published port.
 */
function loopbackPings({ hosts: [one, two] }: OverlayFixture): Promise<readonly string[]> {
  const ping = (source: string, target: string, label: string) =>
    packet({ source, target }, echoRequest(4, labeled(label)));
  const [near, far, gateway] = [sandboxOf(1).ipv4, sandboxOf(2).ipv4, gatewaysOf(1).ipv4];
  return withCapture([one.host.netns.path], async (waitFor) => {
    // Conntrack skips frames that are not addressed to the host's own MAC.
    await sendRaw(one.sandbox.key, broadcastMac, [ping(near, "127.0.0.1", "in a broadcast")]);
    await sendRaw(two.sandbox.key, nodeMac(1), [
      ping(far, "127.0.0.1", "to loopback"),
      ping("127.0.0.2", gateway, "from loopback"),
      ping(far, gateway, "control"),
    ]);
    return [...(await waitFor("control"))];
  });
}

for (const underlay of families)
  test(`a sandbox cannot inject packets into another host's connections over ${underlay}`, () =>
    withOverlay(underlay, async (fixture) => {
      // Nothing listens on the external host, so keep its kernel from resetting the connections.
      const silence =
        "type filter hook output priority 0; tcp flags rst drop; icmp type destination-unreachable drop; icmpv6 type destination-unreachable drop";
      fixture.neighbor.exec("nft", `table inet silence { chain output { ${silence}; }; }`);
      for (const bridgeNetfilter of ["0", "1"] as const) {
        for (const { host } of fixture.hosts) setBridgeNetfilter(host, bridgeNetfilter);
        for (const family of families) assert.deepEqual(await forgeable(fixture, family), []);
        assert.deepEqual(await loopbackPings(fixture), ["control"]);
      }
    }));
