import { addressPart, type InterfaceAddress, minMtu, parseMac } from "../../../../src/core/index.ts";
import type { HostLink, HostVlan } from "../../../../src/linux/facts/index.ts";
import {
  type AddressConflict,
  type AddressProbe,
  hostNetns,
  identityOf,
  type KernelObject,
  linkIdentity,
  MemoryKernel,
} from "../../../../src/linux/kernel/index.ts";
import { FixedFacts } from "../../../linux/facts/fixed-facts.ts";

/** An in-memory kernel that can look up links by name. */
export class FakeHostKernel extends MemoryKernel {
  /** Returns the named host link, regardless of who created it. */
  hostLink(name: string): KernelObject | undefined {
    const identity = linkIdentity(hostNetns, name);
    return this.all().find(({ object }) => identityOf(object) === identity)?.object;
  }
}

/** The MAC address shared by all in-memory links. */
const fakeMac = parseMac("02:00:00:00:00:fe");

/** Every host has lo, but the in-memory kernel does not model it. */
const loopback: HostLink = {
  name: "lo",
  kind: "device",
  mtu: 65536,
  loopback: true,
  up: true,
  running: true,
  ours: false,
};

/** Answers queries about the host's links, addresses and sysctls from the in-memory kernel. */
export class FakeHostFacts extends FixedFacts {
  /** Administrator-created VLAN links, by name. */
  readonly vlans = new Map<string, HostVlan>();
  /** Maps interface altnames, as set by systemd, to primary names. */
  readonly altnames = new Map<string, string>();
  readonly #kernel: FakeHostKernel;

  constructor(kernel: FakeHostKernel, resolvConf: string) {
    super();
    this.#kernel = kernel;
    this.resolvConfText = resolvConf;
  }

  override linkKind(name: string): string | undefined {
    const link = this.#kernel.hostLink(name);
    if (link?.kind !== "link") return undefined;
    return link.spec.type === "adopted" ? (this.links.get(name) ?? "bridge") : link.spec.type;
  }

  /** Also reports addresses assigned to `link` itself as in use, as a real host would. */
  override async addressesInUse(link: string, probe: AddressProbe): Promise<readonly AddressConflict[]> {
    const others = await super.addressesInUse(link, probe);
    const own = this.#kernel.all().flatMap(({ object }) => {
      const matches = object.kind === "address" && object.netns === hostNetns && object.link === link;
      return matches ? [addressPart(object.address)] : [];
    });
    const local = probe.addresses.filter((address) => own.includes(address));
    return [...others, ...local.map((address) => ({ address, mac: fakeMac }))];
  }

  override link(requested: string): HostLink | undefined {
    const name = this.altnames.get(requested) ?? requested;
    if (name === "lo") return loopback;
    const kind = this.linkKind(name);
    const found = this.#kernel.all();
    const entry = found.find(({ object }) => identityOf(object) === linkIdentity(hostNetns, name));
    if (kind === undefined || entry?.object.kind !== "link") return undefined;
    const { mtu = 1500, mac = parseMac("02:00:00:00:00:aa"), spec } = entry.object;
    const on = (wanted: KernelObject["kind"]) =>
      found.find(
        ({ object }) =>
          object.kind === wanted && "link" in object && object.netns === hostNetns && object.link === name,
      )?.object;
    const up = on("up") !== undefined;
    const port = on("port");
    return {
      name,
      kind,
      mtu,
      mac,
      loopback: false,
      up,
      running: up,
      ours: entry.marked,
      master: port?.kind === "port" ? port.master : undefined,
      vlan:
        spec.type === "vlan"
          ? { parent: spec.parent, id: spec.id, protocol: spec.protocol }
          : this.vlans.get(name),
    };
  }

  override linksOn(name: string): readonly HostLink[] {
    return this.#kernel.all().flatMap(({ object }) => {
      if (object.kind !== "link" || object.netns !== hostNetns) return [];
      const parent = "parent" in object.spec ? object.spec.parent : this.vlans.get(object.name)?.parent;
      return parent === name ? (this.link(object.name) ?? []) : [];
    });
  }

  override underlayPorts(bridge: string): readonly string[] {
    const ports = this.#kernel
      .all()
      .flatMap(({ object, marked }) => (object.kind === "port" && !marked ? [object] : []));
    return ports
      .filter(({ netns, master }) => netns === hostNetns && master === bridge)
      .map(({ link }) => link)
      .sort();
  }

  override smallLinks(): readonly string[] {
    return this.#kernel
      .all()
      .flatMap(({ object }) =>
        object.kind === "link" && object.netns === hostNetns && (object.mtu ?? 1500) < minMtu.ipv6
          ? [object.name]
          : [],
      )
      .sort();
  }

  override addressesOn(link: string): readonly InterfaceAddress[] {
    const planned = this.#kernel
      .all()
      .flatMap(({ object }) =>
        object.kind === "address" && object.netns === hostNetns && object.link === link
          ? [object.address]
          : [],
      );
    return [...super.addressesOn(link), ...planned];
  }

  override sysctl(key: string): string | undefined {
    const found = this.#kernel
      .all()
      .find(({ object }) => object.kind === "sysctl" && object.netns === hostNetns && object.key === key);
    return found?.object.kind === "sysctl" ? found.object.value : super.sysctl(key);
  }
}
