import type { Family, InterfaceAddress } from "../../core/index.ts";
import type {
  Feature,
  FeatureName,
  ForeignChain,
  HostAddress,
  HostFacts,
  HostLink,
  HostSubnet,
  KernelTable,
  Platform,
  SandboxLink,
  WayOut,
  WireLink,
} from "../../facts/index.ts";
import {
  type AddressGuard,
  type Found,
  type HeldAddress,
  hostNetns,
  identityOf,
  type KernelObject,
  type KernelQuery,
  type LinkObject,
  linkIdentity,
  MemoryKernel,
  noGuard,
  type Operation,
  type Outcome,
} from "../../kernel/index.ts";

/** A kernel in memory for dry runs. It reads missing values from the real host, and changes nothing there. */
export class DryRunKernel extends MemoryKernel {
  readonly #facts: Pick<HostFacts, "linkKind" | "sysctl">;

  /** `objects` are weft's objects in the real kernel. */
  constructor(facts: Pick<HostFacts, "linkKind" | "sysctl">, objects: readonly KernelObject[]) {
    super();
    this.#facts = facts;
    this.begin(objects);
  }

  /** Reads host sysctls that are not in memory yet from the real host. */
  override async read(query: KernelQuery): Promise<readonly Found[]> {
    const found = await super.read(query);
    const known = new Set(this.all().map(({ object }) => identityOf(object)));
    return found.map((one) => {
      const { object } = one;
      if (object.kind !== "sysctl" || object.netns !== hostNetns || known.has(identityOf(object))) return one;
      const value = this.#facts.sysctl(object.key);
      return value === undefined ? one : { ...one, object: { ...object, value } };
    });
  }

  /** An adopted link exists if it exists on the real host. */
  override apply(operations: readonly Operation[]): Promise<readonly Outcome[]> {
    for (const { op, object } of operations) {
      const adopts = op === "create" && object.kind === "link" && object.spec.type === "adopted";
      if (adopts && this.#facts.linkKind(object.name) !== undefined) this.addForeign([object]);
    }
    return super.apply(operations);
  }
}

/** The facts of the real host, with the changes of the dry run applied. Reports no events. */
export class DryRunFacts implements HostFacts {
  readonly #real: HostFacts;
  readonly #kernel: MemoryKernel;
  readonly #ownLinks: ReadonlySet<string>;

  /** `ownLinks` are weft's links on the host at the start of the dry run. */
  constructor(real: HostFacts, kernel: MemoryKernel, ownLinks: ReadonlySet<string>) {
    this.#real = real;
    this.#kernel = kernel;
    this.#ownLinks = ownLinks;
  }

  linkKind(name: string): string | undefined {
    const link = this.#hostObject(linkIdentity(hostNetns, name));
    if (link?.kind === "link" && link.spec.type !== "adopted") return link.spec.type;
    return this.#ownLinks.has(name) && link === undefined ? undefined : this.#real.linkKind(name);
  }

  link(name: string): HostLink | undefined {
    const link = this.#hostObject(linkIdentity(hostNetns, name));
    const real = this.#real.link(name);
    if (link?.kind === "link" && link.spec.type !== "adopted") return real ?? twinLink(link);
    return this.#ownLinks.has(name) && link === undefined ? undefined : real;
  }

  linksOn(name: string): readonly HostLink[] {
    const existing = this.#real.linksOn(name).flatMap((link) => this.link(link.name) ?? []);
    const made = this.#kernel.all().flatMap(({ object }) => {
      if (object.kind !== "link" || object.netns !== hostNetns) return [];
      const isOn = "parent" in object.spec && object.spec.parent === name;
      return isOn && existing.every((link) => link.name !== object.name) ? [twinLink(object)] : [];
    });
    return [...existing, ...made];
  }

  sysctl(key: string, netnsPath?: string): string | undefined {
    return (netnsPath === undefined ? this.#hostSysctl(key) : undefined) ?? this.#real.sysctl(key, netnsPath);
  }

  linksWith(family: Family, key: "forwarding" | "force_forwarding"): readonly string[] {
    const found = this.#real.linksWith(family, key);
    const written = this.#hostSysctl(family === 4 ? "net/ipv4/ip_forward" : "net/ipv6/conf/all/forwarding");
    if (key !== "forwarding" || written === undefined) return found;
    // The kernel has copied weft's host-wide value to all links, so their real values say nothing. Only links whose own
    // sysctl weft has written count.
    return found.filter((name) => (this.#hostSysctl(`net/ipv${family}/conf/${name}/${key}`) ?? "0") !== "0");
  }

  #hostSysctl(key: string): string | undefined {
    const sysctl = this.#hostObject(identityOf({ kind: "sysctl", netns: hostNetns, key, value: "" }));
    return sysctl?.kind === "sysctl" ? sysctl.value : undefined;
  }

  #hostObject(identity: string): KernelObject | undefined {
    return this.#kernel.all().find(({ object }) => identityOf(object) === identity)?.object;
  }

  udpPortUsers(port: number): readonly string[] {
    return this.#real.udpPortUsers(port);
  }

  usesLegacyIptables(): boolean {
    return this.#real.usesLegacyIptables();
  }

  wireLink(name: string): WireLink | undefined {
    return this.#real.wireLink(name);
  }

  hardwareLinks(): readonly string[] {
    return this.#real.hardwareLinks();
  }

  platform(): Platform | undefined {
    return this.#real.platform();
  }

  /** A dry run sends no probes. */
  async heldAddresses(): Promise<readonly HeldAddress[]> {
    return [];
  }

  guardAddresses(): AddressGuard {
    return noGuard;
  }

  hostSubnets(): readonly HostSubnet[] {
    return this.#real.hostSubnets();
  }

  bridgesInUse(): readonly string[] {
    return this.#real.bridgesInUse();
  }

  uplinkBridges(): readonly string[] {
    return this.#real.uplinkBridges();
  }

  underlayPorts(bridge: string): readonly string[] {
    return this.#real.underlayPorts(bridge);
  }

  smallLinks(): readonly string[] {
    return this.#real.smallLinks();
  }

  addressesOn(link: string): readonly InterfaceAddress[] {
    return this.#real.addressesOn(link);
  }

  wayOut(family: Family): WayOut | undefined {
    return this.#real.wayOut(family);
  }

  downLinks(): readonly string[] {
    return this.#real.downLinks();
  }

  kernelTables(): readonly KernelTable[] {
    return this.#real.kernelTables();
  }

  hostAddresses(): readonly HostAddress[] {
    return this.#real.hostAddresses();
  }

  linksWithAdvertisedRoute(): readonly string[] {
    return this.#real.linksWithAdvertisedRoute();
  }

  foreignForwardChains(): readonly ForeignChain[] {
    return this.#real.foreignForwardChains();
  }

  netnsIdentity(path: string): string {
    return this.#real.netnsIdentity(path);
  }

  sandboxLinks(path: string): readonly SandboxLink[] | undefined {
    return this.#real.sandboxLinks(path);
  }

  hasOwnUserNamespace(path: string): boolean {
    return this.#real.hasOwnUserNamespace(path);
  }

  resolvConf(): string {
    return this.#real.resolvConf();
  }

  followResolvConf(): () => void {
    return () => {};
  }

  followHost(): () => void {
    return () => {};
  }

  features(): readonly Feature[] {
    return [];
  }

  missingFeature(name: FeatureName): Feature | undefined {
    return this.#real.missingFeature(name);
  }

  close(): void {}
}

/** Returns a link that exists only in the dry run, in the form of a host link. */
function twinLink({ name, spec, mtu = 1500, mac }: LinkObject): HostLink {
  const made = { name, kind: spec.type, mtu, mac, loopback: false, up: true, running: true, ours: true };
  if (spec.type !== "vlan") return made;
  const { parent, id, protocol } = spec;
  return { ...made, vlan: { parent, id, protocol } };
}
