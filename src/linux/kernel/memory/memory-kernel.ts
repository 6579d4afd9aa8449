import { keepsValue } from "../compare.ts";
import {
  type Identity,
  identityOf,
  isHostRule,
  linkIdentity,
  nftablesKinds,
  parentsOf,
  peerIdentitiesOf,
  tableOfSet,
} from "../identities.ts";
import type {
  Effect,
  EffectResult,
  FoundObject,
  Kernel,
  KernelQuery,
  Operation,
  OpResult,
} from "../kernel.ts";
import type { KernelError } from "../kernel-error.ts";
import {
  type AcceptRuleObject,
  hostNetns,
  type IpvlanSpec,
  type KernelObject,
  type LinkObject,
  type NetnsRef,
  type NftTableObject,
} from "../objects.ts";
import { initialSetting, ipv6LinkOf, linksWithoutIpv6 } from "./link-ipv6.ts";
import { validateOperation } from "./validation.ts";

/** Fault injection hook; see {@link MemoryKernel.onOperation}. */
export type OperationHook = (operation: Operation) => KernelError | undefined;

const acceptRedirects = "net/ipv4/conf/all/accept_redirects";

/** A base chain owned by a third-party firewall. */
export type ForeignChain = Omit<AcceptRuleObject, "kind">;

/** Sysctls that turn on forwarding for a whole namespace, with their address family. */
const forwardingKeys: ReadonlyMap<string, "ipv4" | "ipv6"> = new Map([
  ["net/ipv4/ip_forward", "ipv4"],
  ["net/ipv6/conf/all/forwarding", "ipv6"],
]);

/** Sysctls with nonzero defaults. */
const initialSysctls: ReadonlyMap<string, string> = new Map([
  [acceptRedirects, "1"],
  ["net/netfilter/nf_conntrack_tcp_timeout_close_wait", "60"],
]);

/**
 * An in-memory kernel for tests and `weft plan` dry runs. It stores objects, cascades deletions, and rejects
 * the same operations as Linux, but doesn't process packets. Kernel state tests run against both
 * implementations to keep them consistent.
 */
export class MemoryKernel implements Kernel {
  readonly #found = new Map<Identity, FoundObject>();
  readonly #chains = new Map<string, ForeignChain>();
  /** Log of executed effects, in order. */
  readonly effects: Effect[] = [];
  /** Log of successfully applied operations, in order. */
  readonly operations: Operation[] = [];
  /** Test hook called before each operation. Returning an error makes the operation fail with it. */
  onOperation: OperationHook = () => undefined;

  /** Simulates another process adding or changing objects. Ownership marks are preserved. */
  addForeign(objects: readonly KernelObject[]): void {
    for (const object of objects) {
      const identity = identityOf(object);
      this.#store({ object, marked: this.#found.get(identity)?.marked ?? false });
    }
  }

  /**
   * Resets the state to the given objects, as if weft had created or adopted them. Whether each one is marked
   * as weft's is inferred from its kind and its link.
   */
  reset(objects: readonly KernelObject[]): void {
    this.#found.clear();
    const links = objects.filter((object) => object.kind === "link");
    const adopted = new Set(
      links.filter(({ spec }) => spec.type === "adopted" || spec.type === "moved").map(identityOf),
    );
    for (const object of objects) this.#found.set(identityOf(object), foundOf(object, adopted));
  }

  /** Simulates another process removing objects. */
  removeForeign(objects: readonly KernelObject[]): void {
    for (const object of objects) this.#remove(identityOf(object));
  }

  /** Adds third-party base chains on the forward hook. */
  addForeignChains(chains: readonly ForeignChain[]): void {
    for (const chain of chains) this.#chains.set(chainKey(chain), chain);
  }

  /** Removes third-party base chains, along with weft's rules in them. */
  removeForeignChains(chains: readonly ForeignChain[]): void {
    for (const chain of chains) {
      this.#chains.delete(chainKey(chain));
      this.#remove(identityOf({ kind: "accept-rule", ...chain }));
    }
  }

  all(): readonly FoundObject[] {
    return [...this.#found.values()];
  }

  async read(query: KernelQuery): Promise<readonly FoundObject[]> {
    if (query.only === "rules") return this.all().filter(({ object }) => isHostRule(object));
    const lookUp = new Set(query.lookUp.map(identityOf));
    const found = this.all().flatMap(({ object, marked }): FoundObject[] => {
      const own = isInOwnDir(query, object);
      const requested =
        own ||
        lookUp.has(identityOf(object)) ||
        (object.kind !== "file" && object.kind !== "sysctl" && query.namespaces.includes(object.netns));
      return requested ? [{ object: asRead(object), marked: isOwnedByPath(object) ? own : marked }] : [];
    });
    return [...found, ...this.#defaultSysctls(query)];
  }

  async apply(operations: readonly Operation[]): Promise<readonly OpResult[]> {
    const outcomes: OpResult[] = [];
    while (outcomes.length < operations.length) {
      const rest = operations.slice(outcomes.length);
      const failed = outcomes.some((outcome) => outcome !== undefined);
      outcomes.push(...(failed ? rest.map((): OpResult => "skipped") : this.#applyBatch(nextBatch(rest))));
    }
    return outcomes;
  }

  /**
   * Applies one nftables transaction or one non-nftables operation. As in Linux, a failed transaction is
   * rolled back and reports all of its invalid operations, not just the first.
   */
  #applyBatch(run: readonly Operation[]): readonly OpResult[] {
    const before = new Map(run.length > 1 ? this.#found : []);
    const errors = run.map((operation) => this.onOperation(operation) ?? this.#applyOne(operation));
    if (errors.every((error) => error === undefined)) {
      this.operations.push(...run);
    } else if (run.length > 1) {
      this.#found.clear();
      for (const [identity, found] of before) this.#found.set(identity, found);
      const isGone = ({ op, object }: Operation) => op === "delete" && !before.has(identityOf(object));
      return run.map((operation, i) => errors[i] ?? (isGone(operation) ? undefined : "skipped"));
    }
    return errors;
  }

  async run(effects: readonly Effect[]): Promise<readonly EffectResult[]> {
    this.effects.push(...effects);
    return effects.map(() => undefined);
  }

  close(): void {}

  #applyOne(operation: Operation): KernelError | undefined {
    const { op, object } = operation;
    const error = validateOperation(
      {
        get: (one) => this.#found.get(one),
        provides: (one) => this.#provides(one),
        all: () => this.all(),
        hasForeignChain: (chain) => this.#chains.has(chainKey(chain)),
      },
      operation,
    );
    if (error !== undefined) return error;
    if (op === "delete") this.#delete(object);
    else this.#put(object);
    return undefined;
  }

  #put(object: KernelObject): void {
    const identity = identityOf(object);
    if (object.kind === "link" && object.spec.type === "adopted") return;
    if (object.kind === "link" && object.spec.type === "moved") {
      this.#remove(linkIdentity(hostNetns, object.spec.from));
      this.#found.set(identity, { object: { ...object, spec: { type: "adopted" } }, marked: false });
      return;
    }
    // Adding an address that already exists does not mark it as weft's.
    if (object.kind === "address" && this.#found.has(identity)) return;
    const current = this.#found.get(identity)?.object;
    if (object.kind === "sysctl" && current?.kind === "sysctl" && keepsValue(object, current.value)) return;
    if (object.kind === "nft-table") this.#putTable(object);
    else if (object.kind === "wireguard-peer")
      this.#store({ object: { ...object, search: undefined }, marked: true }); // like a dump
    else this.#store({ object, marked: this.#isMarkedOnCreate(object) });
    if (object.kind === "netns" && object.from !== undefined) this.#rename(object.from, object.netns);
    if (object.kind === "link" && object.spec.type === "ipvlan") this.#shareMode(object.spec);
  }

  /** All ipvlan links on a parent share one mode and flag; the most recent write wins. */
  #shareMode(spec: IpvlanSpec): void {
    for (const { object, marked } of this.all())
      if (object.kind === "link" && object.spec.type === "ipvlan" && object.spec.parent === spec.parent)
        this.#store({ object: { ...object, spec }, marked });
  }

  /**
   * Moves all objects from namespace path `from` to `to`. When weft unmounts an externally created namespace,
   * its objects must remain reachable through the original path.
   */
  #rename(from: NetnsRef, to: NetnsRef): void {
    for (const { object, marked } of this.all()) {
      if (object.kind === "netns" || object.kind === "file" || object.netns !== from) continue;
      this.#found.delete(identityOf(object));
      this.#store({ object: { ...object, netns: to }, marked });
    }
  }

  /**
   * Creates or replaces a table. Replacing a table clears its set elements. If the table has a user-managed
   * (`kept`) chain, user-defined sets and their elements are preserved.
   */
  #putTable(object: NftTableObject): void {
    const previous = this.#found.get(identityOf(object))?.object;
    const merged = previous?.kind === "nft-table" ? rebuilt(object, previous) : object;
    const { sets } = merged.definition;
    const userElements = this.all().filter(
      ({ object: one }) =>
        one.kind === "nft-element" &&
        tableOfSet(one) === identityOf(object) &&
        sets[one.set] !== object.definition.sets[one.set],
    );
    this.#remove(identityOf(object));
    this.#store({ object: merged, marked: true });
    for (const one of userElements) this.#store(one);
  }

  #delete(object: KernelObject): void {
    const identity = identityOf(object);
    const existing = this.#found.get(identity);
    if (existing === undefined || object.kind === "sysctl") return; // a sysctl always has a value
    if (existing.object.kind === "netns" && existing.object.from !== undefined)
      this.#rename(existing.object.netns, existing.object.from);
    if (object.kind === "link") this.#deleteLink(object, existing);
    else if (!hasOtherMaster(object, existing.object)) this.#remove(identity);
  }

  #deleteLink(link: LinkObject, { marked }: FoundObject): void {
    const { spec } = link;
    if (spec.type === "moved") {
      this.#remove(identityOf(link));
      this.addForeign([{ kind: "link", netns: hostNetns, name: spec.from, spec: { type: "adopted" } }]);
    } else if (spec.type !== "adopted" && marked) {
      this.#remove(identityOf(link)); // never delete an unmarked link
    }
  }

  #isMarkedOnCreate(object: KernelObject): boolean {
    if (object.kind === "sysctl") return false;
    if (object.kind !== "up" && object.kind !== "port") return true;
    return this.#found.get(linkIdentity(object.netns, object.link))?.marked ?? false;
  }

  #store(found: FoundObject): void {
    const { object } = found;
    const before = this.#found.get(identityOf(object))?.object;
    this.#found.set(identityOf(object), found);
    if (object.kind === "link") this.#disableIpv6(new Set(linksWithoutIpv6(object)));
    if (object.kind !== "sysctl") return;
    const family = forwardingKeys.get(object.key);
    if (family === undefined || object.value === (before?.kind === "sysctl" ? before.value : "0")) return;
    // Namespace-wide forwarding propagates to every link. See inet_forward_change() in net/ipv4/devinet.c and
    // addrconf_fixup_forwarding() in net/ipv6/addrconf.c.
    const perLink = new RegExp(`^net/${family}/conf/(?!all/)[^/]+/forwarding$`);
    for (const { object: one, marked } of this.all()) {
      const follows = one.kind === "sysctl" && one.netns === object.netns && perLink.test(one.key);
      if (follows) this.#store({ object: { ...one, value: object.value }, marked });
    }
    if (family === "ipv6") return;
    // Linux turns accept_redirects off when IPv4 forwarding is enabled, and back on when it is disabled.
    const redirects = {
      ...object,
      key: acceptRedirects,
      value: object.value === "0" ? "1" : "0",
      opensTraffic: undefined,
    };
    this.#store({ object: redirects, marked: false });
  }

  /** Removes the IPv6 addresses, routes and settings of the links. */
  #disableIpv6(links: ReadonlySet<Identity>): void {
    if (links.size === 0) return;
    for (const { object } of this.all()) {
      const link = ipv6LinkOf(object);
      if (link !== undefined && links.has(link)) this.#remove(identityOf(object));
    }
  }

  /** Whether the object exists, either directly or implicitly (as a veth peer). */
  #provides(identity: Identity): boolean {
    if (this.#found.has(identity)) return true;
    return this.all().some(({ object }) => peerIdentitiesOf(object).includes(identity));
  }

  /**
   * Returns default values for the requested sysctls that were never written. Every sysctl in an existing
   * namespace has a value, except the IPv6 settings of links whose MTU is too small for IPv6.
   */
  #defaultSysctls({ lookUp }: KernelQuery): FoundObject[] {
    const without = new Set(this.all().flatMap(({ object }) => linksWithoutIpv6(object)));
    return lookUp.flatMap((object): FoundObject[] => {
      if (object.kind !== "sysctl" || this.#found.has(identityOf(object))) return [];
      const link = ipv6LinkOf(object);
      const isSmall = link !== undefined && without.has(link);
      if (isSmall || !parentsOf(object).every((one) => this.#provides(one))) return [];
      const value = initialSysctls.get(object.key) ?? initialSetting(object.key) ?? "0";
      return [{ object: { ...object, value }, marked: false }];
    });
  }

  /** Removes an object and everything in it. */
  #remove(identity: Identity): void {
    const object = this.#found.get(identity)?.object;
    if (object === undefined) return;
    this.#found.delete(identity);
    const gone = new Set([identity, ...peerIdentitiesOf(object)]);
    for (const { object: other } of this.all()) {
      if (parentsOf(other).some((container) => gone.has(container))) this.#remove(identityOf(other));
    }
  }
}

/**
 * Returns an object as the kernel would report it after weft applied it. weft's ownership mark is not set on
 * sysctls, on links that weft didn't create, or on the `up` state of those links.
 */
function foundOf(object: KernelObject, adopted: ReadonlySet<Identity>): FoundObject {
  switch (object.kind) {
    case "sysctl":
      return { object, marked: false };
    case "link":
      if (!adopted.has(identityOf(object))) return { object, marked: true };
      return { object: { ...object, spec: { type: "adopted" } }, marked: false };
    case "up": {
      const marked = object.link !== "lo" && !adopted.has(linkIdentity(object.netns, object.link));
      return { object, marked };
    }
    default:
      return { object, marked: true };
  }
}

/** Whether the port was externally moved to a different bridge, in which case it is left alone. */
function hasOtherMaster(object: KernelObject, existing: KernelObject): boolean {
  return object.kind === "port" && existing.kind === "port" && object.master !== existing.master;
}

function chainKey({ netns, family, table, chain }: ForeignChain): string {
  return identityOf({ kind: "accept-rule", netns, family, table, chain });
}

/** Returns the result of replacing `previous` with `object`. See rebuildTable() in netlink/nftables. */
function rebuilt(object: NftTableObject, previous: NftTableObject): NftTableObject {
  const { chains, sets } = object.definition;
  const kept = Object.keys(chains).filter(
    (chain) => chains[chain]?.kept && previous.definition.chains[chain] !== undefined,
  );
  if (kept.length === 0) return object;
  const inner = Object.entries(previous.definition.chains).filter(([, { hook }]) => hook === undefined);
  const retained = inner.filter(([chain]) => chains[chain] === undefined || kept.includes(chain));
  const definition = {
    ...object.definition,
    sets: { ...previous.definition.sets, ...sets },
    chains: { ...chains, ...Object.fromEntries(retained) },
  };
  return { ...object, definition };
}

/** Returns the next atomic unit: an nftables transaction in one namespace, or a single operation. */
function nextBatch(operations: readonly Operation[]): readonly Operation[] {
  const ruleset = operations[0] === undefined ? undefined : ruleSetOf(operations[0]);
  if (ruleset === undefined) return operations.slice(0, 1);
  const end = operations.findIndex((operation) => ruleSetOf(operation) !== ruleset);
  return end < 0 ? operations : operations.slice(0, end);
}

/** Returns the namespace of an nftables operation, or undefined for any other operation. */
function ruleSetOf({ object }: Operation): NetnsRef | undefined {
  return object.kind !== "file" && nftablesKinds.has(object.kind) ? object.netns : undefined;
}

/** Returns an object as the kernel would report it: namespaces have no `from` path. */
function asRead(object: KernelObject): KernelObject {
  return object.kind === "netns" ? { kind: "netns", netns: object.netns } : object;
}

/** Whether ownership of the object is determined by its path rather than by a mark. */
function isOwnedByPath({ kind }: KernelObject): boolean {
  return kind === "netns" || kind === "file";
}

function isInOwnDir({ netnsDir, fileDir }: KernelQuery, object: KernelObject): boolean {
  const isBelow = (dir: string | undefined, path: string) => dir !== undefined && path.startsWith(`${dir}/`);
  if (object.kind === "file") return isBelow(fileDir, object.path);
  return object.kind !== "sysctl" && isBelow(netnsDir, object.netns);
}
