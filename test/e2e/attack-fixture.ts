import assert from "node:assert/strict";
import { test } from "node:test";
import { runAll } from "../../src/core/index.ts";
import type { Network, NetworkOptions, Sandbox } from "../../src/index.ts";
import { linkOf, RawHost, RawLink, udp } from "../support/packets/index.ts";
import { type Attack, attack, families, labeled, labelsIn, type Station } from "./attack.ts";
import {
  addressesOf,
  bridgeNameOf,
  gatewaysOf,
  type PlainAddresses,
  subnetsOf,
} from "./sandbox-addresses.ts";
import { type TestHost, withHost } from "./test-host.ts";
import { until } from "./until.ts";
import { hostAddresses, joinToHost, outsideAddresses, routeTo, setSysctl } from "./uplink.ts";

/** The host port that the victim sandbox publishes, for both UDP and TCP. */
export const publishedPort = 8080;
/** The container port that {@link publishedPort} maps to. */
export const targetPort = 7777;
/** A host port published on loopback only, mapped to the victim's `targetPort` + 1. */
export const loopbackPort = 8081;
/** A port with no listener. Only raw sockets see the traffic sent to it. */
export const quietPort = 9;

/**
 * A host, an external neighbor and three dual-stack networks. The attacker and an accomplice are on `red`,
 * the victim publishes a port on `blue`, and an insider is on the internal network `inner`.
 */
export interface AttackFixture {
  readonly host: TestHost;
  readonly networks: Readonly<Record<"red" | "blue" | "inner", Network>>;
  readonly sandboxes: Readonly<Record<"attacker" | "accomplice" | "victim" | "insider", Sandbox>>;
  readonly attacker: Station;
  readonly accomplice: Station;
  readonly victim: Station;
  readonly insider: Station;
  readonly outside: Station;
  /** Sends packets that should be blocked. Returns `<receiver> heard <label>` for each that arrives. */
  arrivals(attacks: readonly Attack[]): Promise<readonly string[]>;
  /** Runs {@link arrivals} with br_netfilter off and on. `make` builds each run's packets. */
  arrivalsBothModes(make: () => readonly Attack[]): Promise<readonly string[]>;
  /** Sends a packet and waits for it to arrive. Throws on timeout. */
  arrives(receiver: Receiver, attack: Attack): Promise<void>;
}

/** Where packets are captured: in a sandbox, on the external machine, or behind the host's firewall. */
export type Receiver = (typeof receivers)[number];

export interface FixtureOptions {
  /** Options for the `red` and `blue` networks. */
  readonly network?: NetworkOptions;
  /** Options for the `inner` network. */
  readonly inner?: NetworkOptions;
  /** Runs before any network is created. */
  readonly prepare?: (host: TestHost) => void;
}

/** Runs the named checks as sequential subtests that share one fixture. */
export function attacks(
  who: string,
  checks: Readonly<Record<string, (fixture: AttackFixture) => Promise<void>>>,
  options?: FixtureOptions,
): void {
  void test(who, (context) =>
    withFixture(async (fixture) => {
      for (const [name, check] of Object.entries(checks)) await context.test(name, () => check(fixture));
    }, options),
  );
}

function withFixture(
  work: (fixture: AttackFixture) => Promise<void>,
  { network = {}, inner = {}, prepare }: FixtureOptions = {},
): Promise<void> {
  return withHost(async (host) => {
    await joinToHost(host);
    prepare?.(host);
    const fixture = await Fixture.build(host, network, inner);
    let failed = true;
    try {
      await fixture.warmUp();
      await work(fixture);
      failed = false;
    } finally {
      await fixture.close().catch((error: unknown) => {
        if (!failed) throw error;
      });
    }
  });
}

/** Sets whether bridged packets traverse the host's IP firewall rules. */
export function setBridgeNetfilter({ netns }: TestHost, value: "0" | "1"): void {
  for (const name of ["bridge-nf-call-iptables", "bridge-nf-call-ip6tables"])
    setSysctl(netns, `net/bridge/${name}`, value);
}

const stationNames = ["attacker", "accomplice", "victim", "insider", "outside"] as const;
const receivers = [...stationNames, "host"] as const;

class Fixture implements AttackFixture {
  readonly host: TestHost;
  readonly networks: AttackFixture["networks"];
  readonly sandboxes: AttackFixture["sandboxes"];
  readonly attacker: Station;
  readonly accomplice: Station;
  readonly victim: Station;
  readonly insider: Station;
  readonly outside: Station;
  readonly #hostCapture: RawHost;
  #controls = 0;

  private constructor(
    host: TestHost,
    networks: AttackFixture["networks"],
    sandboxes: AttackFixture["sandboxes"],
    stations: Readonly<Record<keyof AttackFixture["sandboxes"] | "outside", Station>>,
  ) {
    this.host = host;
    this.networks = networks;
    this.sandboxes = sandboxes;
    this.attacker = stations.attacker;
    this.accomplice = stations.accomplice;
    this.victim = stations.victim;
    this.insider = stations.insider;
    this.outside = stations.outside;
    this.#hostCapture = RawHost.open(host.netns.path);
  }

  static async build(host: TestHost, options: NetworkOptions, inner: NetworkOptions): Promise<Fixture> {
    const { controller } = host;
    const networks = {
      red: await controller.createNetwork("bridge", "red", { ipv6: true, ...options }),
      blue: await controller.createNetwork("bridge", "blue", { ipv6: true, ...options }),
      inner: await controller.createNetwork("bridge", "inner", { ipv6: true, internal: true, ...inner }),
    };
    for (const network of Object.values(networks))
      for (const subnet of subnetsOf(network)) routeTo(host, subnet);
    const join = (name: string, network: Network, ports: readonly string[] = []) =>
      controller.createSandbox(name, { ports, endpoints: [{ network }] });
    const sandboxes = {
      attacker: await join("attacker", networks.red),
      accomplice: await join("accomplice", networks.red),
      victim: await join("victim", networks.blue, [
        ...bothProtocols(`${publishedPort}:${targetPort}`),
        ...bothProtocols(`127.0.0.1:${loopbackPort}:${targetPort + 1}`),
        ...bothProtocols(`[::1]:${loopbackPort}:${targetPort + 1}`),
      ]),
      insider: await join("insider", networks.inner),
    };
    const station = (name: keyof typeof sandboxes, network: Network) =>
      stationIn(host, sandboxes[name], network);
    return new Fixture(host, networks, sandboxes, {
      attacker: await station("attacker", networks.red),
      accomplice: await station("accomplice", networks.red),
      victim: await station("victim", networks.blue),
      insider: await station("insider", networks.inner),
      outside: {
        link: RawLink.open(host.outside.path, "wire0"),
        addresses: outsideAddresses,
        hostMac: linkOf(host.netns.path, "up0").mac,
        gateways: hostAddresses,
      },
    });
  }

  /**
   * Returns the paths that the firewall allows. Control packets are sent over them to mark the end of an
   * attack.
   */
  #controlPaths(): readonly (readonly [
    from: Station,
    ear: Receiver,
    target: PlainAddresses,
    port: number,
  ])[] {
    return [
      [this.attacker, "victim", hostAddresses, publishedPort],
      [this.attacker, "outside", outsideAddresses, quietPort],
      [this.attacker, "host", this.attacker.gateways, quietPort],
      [this.outside, "victim", hostAddresses, publishedPort],
      [this.outside, "host", hostAddresses, quietPort],
      [this.accomplice, "host", this.accomplice.gateways, quietPort],
      [this.victim, "host", this.victim.gateways, quietPort],
      [this.insider, "host", this.insider.gateways, quietPort],
    ];
  }

  async warmUp(): Promise<void> {
    await this.#afterControls();
  }

  async arrivals(attacks: readonly Attack[]): Promise<readonly string[]> {
    for (const receiver of receivers) this.#drain(receiver); // drop older packets
    for (const { from, frame } of attacks) from.link.send(frame);
    const received = await this.#afterControls();
    return receivers.flatMap((receiver) => {
      // Ignore the sender, which may get an ICMP error that quotes its own packet.
      const others = attacks.filter(({ from }) => receiver === "host" || from !== this[receiver]);
      const labels = new Set(labelsIn(others.map(({ frame }) => frame)));
      const found = [...(received.get(receiver) ?? [])].filter((label) => labels.has(label));
      return found.map((label) => `${receiver} heard ${label}`);
    });
  }

  async arrivalsBothModes(make: () => readonly Attack[]): Promise<readonly string[]> {
    const found: string[] = [];
    for (const bridgeNetfilter of ["0", "1"] as const) {
      setBridgeNetfilter(this.host, bridgeNetfilter);
      const lines = await this.arrivals(make());
      found.push(...lines.map((line) => `${line}, br_netfilter ${bridgeNetfilter}`));
    }
    return found;
  }

  async arrives(receiver: Receiver, { from, frame }: Attack): Promise<void> {
    const [label = ""] = labelsIn([frame]);
    const received: string[] = [];
    from.link.send(frame);
    await until(
      `the ${receiver} receives ${label}`,
      () => {
        received.push(...labelsIn(this.#drain(receiver)));
        return received.includes(label);
      },
      () => received.join(", "),
    );
  }

  #drain(receiver: Receiver): readonly Buffer[] {
    return receiver === "host" ? this.#hostCapture.drain() : this[receiver].link.drain();
  }

  /** Sends a control packet on each path, waits for all of them, and returns the captured labels. */
  async #afterControls(): Promise<ReadonlyMap<Receiver, ReadonlySet<string>>> {
    const expected: { readonly ear: Receiver; readonly label: string }[] = [];
    for (const family of families) {
      for (const [from, receiver, target, port] of this.#controlPaths()) {
        if (target[family] === "") continue; // no gateway for this family
        const label = `control ${++this.#controls} over ${family}`;
        const route = { source: from.addresses[family], target: target[family] };
        // Use a new source port, since a packet that matches an earlier flow takes a different path.
        from.link.send(attack(from, route, udp(20_000 + this.#controls, port, labeled(label))).frame);
        expected.push({ ear: receiver, label });
      }
    }
    const received = new Map<Receiver, Set<string>>(receivers.map((receiver) => [receiver, new Set()]));
    const missing = () => expected.filter(({ ear: receiver, label }) => !received.get(receiver)?.has(label));
    await until(
      "all control packets arrive",
      () => {
        for (const receiver of receivers)
          for (const label of labelsIn(this.#drain(receiver))) received.get(receiver)?.add(label);
        return missing().length === 0;
      },
      () => JSON.stringify(missing()),
    );
    return received;
  }

  async close(): Promise<void> {
    this.#hostCapture.close();
    await runAll(
      "close the links",
      stationNames.map((name) => () => this[name].link.close()),
    );
  }
}

function bothProtocols(port: string): readonly string[] {
  return [port, `${port}/udp`];
}

async function stationIn(host: TestHost, sandbox: Sandbox, network: Network): Promise<Station> {
  const addresses = await addressesOf(sandbox);
  assert.ok(addresses.ipv4 !== "" && addresses.ipv6 !== "");
  return {
    link: RawLink.open(sandbox.key, "eth0"),
    addresses,
    hostMac: linkOf(host.netns.path, bridgeNameOf(network)).mac,
    gateways: gatewaysOf(network),
  };
}
