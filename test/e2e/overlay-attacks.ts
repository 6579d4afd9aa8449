import {
  type MacAddress,
  macFromIpv4,
  nodeMac,
  parseAddress,
  parseIpv4,
  runAll,
} from "../../src/core/index.ts";
import { isKernelError, openUdpTo, sendDatagram } from "../../src/linux/kernel/index.ts";
import * as sys from "../../src/linux/kernel/syscalls.ts";
import {
  frame,
  linkOf,
  packet,
  RawHost,
  RawLink,
  udp,
  vxlan,
  vxlanPayload,
  vxlanPort,
} from "../support/packets/index.ts";
import { type FamilyName, families, labeled, labelsIn } from "./attack.ts";
import { uplink } from "./lan.ts";
import {
  gatewaysOf,
  neighborAddresses,
  type OverlayFixture,
  outsiderAddresses,
  outsiderBridge,
  outsiderGateways,
  sandboxOf,
  underlayOf,
  vni,
} from "./overlay-fixture.ts";
import type { PlainAddresses } from "./sandbox-addresses.ts";
import { until } from "./until.ts";

/** A port with no listener. Raw sockets still capture the packets sent to it. */
const quietPort = 9;

/** A namespace in which packets are captured after they pass its firewall. */
type Receiver = "neighbor" | "host 1" | "host 2" | "box 1" | "box 2";

/** The addresses of an inner overlay frame. */
interface Frame {
  readonly from: MacAddress;
  readonly to: MacAddress;
  readonly source: PlainAddresses;
  readonly target: PlainAddresses;
}

const boxMac = (number: number) => macFromIpv4(parseIpv4(sandboxOf(number).ipv4));
const fromBox1 = { from: boxMac(1), source: sandboxOf(1) } as const;
const toBox1: Frame = { from: boxMac(2), source: sandboxOf(2), to: boxMac(1), target: sandboxOf(1) };
const toBox2: Frame = { ...fromBox1, to: boxMac(2), target: sandboxOf(2) };
const toHost2: Frame = { ...fromBox1, to: nodeMac(2), target: gatewaysOf(2) };
const throughHost1: Frame = { ...fromBox1, to: nodeMac(1), target: neighborAddresses };
const throughHost2: Frame = { ...fromBox1, to: nodeMac(2), target: neighborAddresses };

/** A packet to send once per address family. It arrives at `receiver` unless it is blocked. */
interface Attempt {
  readonly what: string;
  readonly receiver: Receiver;
  readonly frame: Frame;
  readonly send: (frame: Buffer) => void;
}

/** Attacks an overlay network using raw sockets. `underlay` is the address family between the hosts. */
export class OverlayAttackers {
  readonly #underlay: FamilyName;
  readonly #receivers: Readonly<Record<Receiver, RawHost>>;
  readonly #links: Readonly<Record<"box 1" | "neighbor" | "outsider", RawLink>>;
  /** The next-hop MAC address for each attacker outside the overlay. */
  readonly #hostMacs: Readonly<Record<"neighbor" | "outsider", MacAddress>>;
  /** An ordinary UDP socket on host 1, connected to the VXLAN port of host 2. */
  readonly #udpSocket: number;
  /** Each packet gets a new source port so that it matches no conntrack entry. */
  #port = 20_000;

  constructor({ hosts: [one, two], neighbor, outsider }: OverlayFixture, underlay: FamilyName) {
    const [host1, host2] = [one.host.netns.path, two.host.netns.path];
    this.#underlay = underlay;
    this.#receivers = {
      neighbor: RawHost.open(neighbor.path),
      "host 1": RawHost.open(host1),
      "host 2": RawHost.open(host2),
      "box 1": RawHost.open(one.sandbox.key),
      "box 2": RawHost.open(two.sandbox.key),
    };
    this.#links = {
      "box 1": RawLink.open(one.sandbox.key, "eth0"),
      neighbor: RawLink.open(neighbor.path, "eth0"),
      outsider: RawLink.open(outsider.key, "eth0"),
    };
    this.#hostMacs = { neighbor: linkOf(host2, uplink).mac, outsider: linkOf(host1, outsiderBridge).mac };
    this.#udpSocket = openUdpTo(host1, { address: parseAddress(underlayOf(2)[underlay]), port: vxlanPort });
  }

  /** Sends all attacks. Returns a line for each one that got through or failed to send with EPERM. */
  async attack(): Promise<readonly string[]> {
    const attacks = this.#send(this.#attacks());
    const controls = this.#send(this.#controls());
    const received = await this.#receive(controls.sent);
    return [...attacks.refused, ...received.filter((line) => attacks.sent.includes(line))];
  }

  /** Sends all attacks and waits until every one has arrived. */
  async expectDelivery(): Promise<void> {
    await this.#receive(this.#send(this.#attacks()).sent);
  }

  #attacks(): readonly Attempt[] {
    const neighbor = this.#tunnelTo(2, "neighbor", neighborAddresses);
    const outsider = (host: number) => this.#tunnelTo(host, "outsider", outsiderAddresses);
    const program = (frame: Buffer) => sendDatagram(this.#udpSocket, vxlanPayload(vni, frame));
    const box1 = (frame: Buffer) => this.#links["box 1"].send(frame);
    const asNeighbor = { ...toBox2, source: neighborAddresses };
    return [
      { what: "a neighbor in a sandbox's name", receiver: "box 2", frame: toBox2, send: neighbor },
      { what: "a neighbor in its own name", receiver: "box 2", frame: asNeighbor, send: neighbor },
      { what: "a neighbor through a host", receiver: "neighbor", frame: throughHost2, send: neighbor },
      { what: "a neighbor to a host's own service", receiver: "host 2", frame: toHost2, send: neighbor },
      { what: "an outsider to another host", receiver: "box 2", frame: toBox2, send: outsider(2) },
      { what: "an outsider to its own host", receiver: "box 1", frame: toBox1, send: outsider(1) },
      { what: "a program to another host", receiver: "box 2", frame: toBox2, send: program },
      { what: "a sandbox through another host", receiver: "neighbor", frame: throughHost2, send: box1 },
      { what: "a sandbox to another host's own service", receiver: "host 2", frame: toHost2, send: box1 },
    ];
  }

  /** Legitimate control packets that take the same paths as the attacks. */
  #controls(): readonly Attempt[] {
    const send = (link: RawLink) => (frame: Buffer) => link.send(frame);
    const { neighbor, outsider, "box 1": box1 } = this.#links;
    const toHost2: Frame = {
      from: neighbor.mac,
      to: this.#hostMacs.neighbor,
      source: neighborAddresses,
      target: underlayOf(2),
    };
    const toHost1: Frame = {
      from: outsider.mac,
      to: this.#hostMacs.outsider,
      source: outsiderAddresses,
      target: outsiderGateways,
    };
    return [
      { what: "the neighbor", receiver: "host 2", frame: toHost2, send: send(neighbor) },
      { what: "the outsider", receiver: "host 1", frame: toHost1, send: send(outsider) },
      { what: "a sandbox on another host", receiver: "box 2", frame: toBox2, send: send(box1) },
      {
        what: "a sandbox through its own host",
        receiver: "neighbor",
        frame: throughHost1,
        send: send(box1),
      },
    ];
  }

  /** Returns a function that encapsulates a frame in VXLAN and sends it to `host`. */
  #tunnelTo(host: number, who: "neighbor" | "outsider", source: PlainAddresses): (frame: Buffer) => void {
    const hop = { from: this.#links[who].mac, to: this.#hostMacs[who] };
    const route = { source: source[this.#underlay], target: underlayOf(host)[this.#underlay] };
    return (inner) => this.#links[who].send(frame(hop, packet(route, vxlan(vni, inner))));
  }

  /** Sends each packet over IPv4 and IPv6. `sent` uses the same format as {@link #receive}. */
  #send(attempts: readonly Attempt[]): {
    readonly sent: readonly string[];
    readonly refused: readonly string[];
  } {
    const sent: string[] = [];
    const refused: string[] = [];
    for (const { what, receiver, frame: hop, send } of attempts)
      for (const family of families) {
        const label = `${what} over ${family}, port ${++this.#port}`;
        const route = { source: hop.source[family], target: hop.target[family] };
        try {
          send(frame(hop, packet(route, udp(this.#port, quietPort, labeled(label)))));
          sent.push(`${receiver} heard ${label}`);
        } catch (error) {
          if (!isKernelError(error, "EPERM")) throw error;
          refused.push(`refused ${what} over ${family}`);
        }
      }
    return { sent, refused };
  }

  /** Captures until all `expected` packets have arrived. Returns one description per captured packet. */
  async #receive(expected: readonly string[]): Promise<readonly string[]> {
    const received = new Set<string>();
    const missing = () => expected.filter((line) => !received.has(line));
    await until(
      "all packets have arrived",
      () => {
        for (const [receiver, socket] of Object.entries(this.#receivers)) {
          // Skip the outer VXLAN packets, which a host also captures.
          const packets = socket.drain().filter((one) => !one.includes(vxlanPayload(vni, Buffer.alloc(0))));
          for (const label of labelsIn(packets)) received.add(`${receiver} heard ${label}`);
        }
        return missing().length === 0;
      },
      () => missing().join("; "),
    );
    return [...received];
  }

  async close(): Promise<void> {
    sys.close(this.#udpSocket);
    for (const receiver of Object.values(this.#receivers)) receiver.close();
    await runAll(
      "close the links",
      Object.values(this.#links).map((link) => () => link.close()),
    );
  }
}
