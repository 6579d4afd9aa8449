import type { Family, Id, IpAddress } from "../../core/index.ts";
import { type NameKey, nameKey, stripWeftDomain } from "./name.ts";
import {
  type Addresses,
  addressesByFamily,
  membersOf,
  type NameTable,
  ownedBy,
  primaryNames,
  replicasOf,
} from "./name-table.ts";

/** A network that a sandbox is attached to. */
export interface NetworkRef {
  readonly id: Id;
  /** The network's name. A query for `<name>.<network>` searches only this network. */
  readonly name: string;
}

/** A sandbox-local alias for a name on one of its networks (Docker's `--link`). */
interface NetworkLink {
  readonly alias: string;
  readonly network: Id;
  /** The alias target. Resolved on every query, so the link survives a restart of the target. */
  readonly name: string;
}

/** A sandbox-local mapping from a name to a fixed address (Docker's `--add-host`). */
interface AddressLink {
  readonly alias: string;
  readonly address: IpAddress;
}

/** A name that is visible to only one sandbox. */
export type NameLink = NetworkLink | AddressLink;

/** The service task that runs in a sandbox. */
interface ViewTask {
  readonly service: string;
  readonly stack?: string | undefined;
  /** A one-off command is a client of its service instead of a replica, as with `docker compose run`. */
  readonly isOneOff?: boolean;
  readonly endpoints: readonly { readonly network: Id; readonly addresses: readonly IpAddress[] }[];
}

/** Determines which names a sandbox can resolve. */
export interface ViewConfig {
  /** The sandbox's networks, in gateway priority order. */
  readonly networks: readonly NetworkRef[];
  readonly links?: readonly NameLink[];
  /** Stacks whose services take precedence in lookups, highest priority first. */
  readonly stacks?: readonly string[];
  readonly task?: ViewTask;
  /** Names from the container's engine. They shadow all names on `networks`, even without an address. */
  readonly engineNames?: readonly { readonly name: string; readonly addresses: readonly IpAddress[] }[];
  /** Holds queries, because `engineNames` is not known yet. */
  readonly isPending?: boolean;
}

/** The names that one sandbox can see. */
export interface NameView {
  /**
   * Returns the addresses of `name`, as bytes. Returns an empty list if the name exists but has no address of
   * `family`, and undefined if the name does not exist.
   */
  addresses(name: NameKey, family: Family): readonly Uint8Array[] | undefined;
  /** Whether an element of an {@link addresses} result is the task's own address, and so must stay first. */
  isOwn(address: Uint8Array): boolean;
  /** Returns the names of `address`, preferred name first, or an empty list if the address is unknown. */
  pointers(address: IpAddress): readonly string[];
  /** Whether `name` equals a network's name or is a subdomain of it. */
  underNetwork(name: NameKey): boolean;
  /** Whether `name` is a network's name or one of its parent domains. */
  isNetwork(name: NameKey): boolean;
}

interface LinkTarget {
  readonly network: Id;
  readonly key: NameKey;
}

/** All networks that share a name, in gateway priority order. */
interface ScopedNetwork {
  readonly ids: readonly Id[];
  readonly key: NameKey;
  readonly suffix: string;
}

/**
 * Creates a sandbox's view of `table`.
 *
 * A lookup first tries the whole name on each network. It then splits the name as `<name>.<network>` and
 * searches the matching networks, shortest network name first: `web.my.net` is tried as `web.my` on `net`,
 * then as `web` on `my.net`. At each step, the first network with an address of the requested family wins. If
 * the name exists but has no address of that family, the search stops with an empty result.
 *
 * A fully qualified `<name>.<network>.weft.internal` resolves only on the network with the longest matching
 * name, like the closest enclosing zone in DNS, so a container on another network can't claim it.
 *
 * Each step checks `links` first, so an alias shadows a container name as long as its target exists. Links
 * don't chain. Aliases for fixed addresses take precedence over everything else, just as libc reads
 * /etc/hosts before querying DNS. `engineNames` come next.
 *
 * The whole search runs for services before it runs for links and containers, so a container can never shadow
 * a service. Services in `stacks` come first, in order, because stacks on a shared network often reuse short
 * names. After that, a service's primary name beats another service's alias, so an alias can't hijack its
 * clients. In a task, the names of its own service come before all of those, followed by its stack's.
 *
 * If the task's stack owns the name, the search ends there, and only fixed addresses take precedence. Without such a
 * service on the task's networks, the name exists but has no address, which also keeps it from upstream servers.
 */
export function createView(
  table: NameTable,
  { networks, links = [], stacks = [], task, engineNames = [] }: ViewConfig,
): NameView {
  const ids = networks.map(({ id }) => id);
  const scopes = scopesOf(networks);
  const networkLinks = links.filter((link) => "network" in link);
  const services = inFirstNetwork((id, name, family) => table.serviceAddresses(id, name, family));
  const own = new Map(
    task?.endpoints.map(({ network, addresses }) => [network, addressesByFamily([addresses])]),
  );
  const ownBytes = new Set([...own.values()].flatMap((addresses) => [...addresses[4], ...addresses[6]]));
  const servicesOf = (stack: string) =>
    inFirstNetwork((id, name, family) => table.serviceAddresses(id, name, family, stack));
  const ownLookups = [
    ...(task === undefined || task.isOneOff ? [] : [ownServiceOf(table, task, own)]),
    ...(task?.stack === undefined ? [] : [membersOf(task.stack), task.stack].map(servicesOf)),
  ];
  const stackLookups = [...ownLookups, ...[...stacks, primaryNames].map(servicesOf)];
  const owner = task?.stack === undefined ? undefined : ownedBy(task.stack);
  const owned: LookUp = (_, name, family) => owner && table.addresses(owner, name, family);
  const containers = networkLinks.length === 0 ? namesOf(table) : linksAndNamesOf(table, ids, networkLinks);
  const hosts = addressesByAlias(links.filter((link) => "address" in link));
  const ofEngine = new Map(
    engineNames.map(({ name, addresses }) => [nameKey(name), addressesByFamily([addresses])]),
  );
  const search = (lookUp: LookUp, name: NameKey, family: Family) => {
    const scoped = stripWeftDomain(name);
    if (scoped === undefined)
      return lookUp(ids, name, family) ?? scopedAddresses(lookUp, scopes, name, family);
    const closest = scopes.findLast(({ suffix }) => scoped.endsWith(suffix));
    return closest && scopedAddresses(lookUp, [closest], scoped, family);
  };
  /** If `anyOf` has the name, returns the result of the first of `preferred` that has it too, or else its own. */
  const searchServices = (anyOf: LookUp, preferred: readonly LookUp[], name: NameKey, family: Family) => {
    const fallback = search(anyOf, name, family);
    if (fallback === undefined) return undefined;
    for (const lookUp of preferred) {
      const found = search(lookUp, name, family);
      if (found !== undefined) return found;
    }
    return fallback;
  };
  return {
    addresses: (name, family) =>
      hosts.get(name)?.[family] ??
      searchServices(owned, ownLookups, name, family) ??
      ofEngine.get(name)?.[family] ??
      searchServices(services, stackLookups, name, family) ??
      search(containers, name, family),
    isOwn: (address) => ownBytes.has(address),
    pointers(address) {
      for (const { id, name: network } of networks) {
        const name = table.nameOf(id, address);
        if (name !== undefined) return [`${name}.${network}`, name];
      }
      return [];
    },
    isNetwork: (name) => scopes.some(({ suffix }) => suffix.endsWith(`.${name}`)),
    underNetwork: (name) => scopes.some(({ key, suffix }) => name === key || name.endsWith(suffix)),
  };
}

/** Groups the networks by name for `<name>.<network>` queries, shortest network name first. */
function scopesOf(networks: readonly NetworkRef[]): readonly ScopedNetwork[] {
  const byKey = new Map<NameKey, Id[]>();
  for (const { id, name } of networks) {
    const key = nameKey(name);
    if (key !== undefined) byKey.set(key, [...(byKey.get(key) ?? []), id]);
  }
  return [...byKey]
    .map(([key, ids]) => ({ ids, key, suffix: `.${key}` }))
    .sort((a, b) => a.key.length - b.key.length);
}

/**
 * Looks up a name on several networks and returns the first non-empty result. Returns an empty list if the
 * name exists but has no address of `family`, and undefined if it doesn't exist.
 */
type LookUp = (networks: readonly Id[], name: NameKey, family: Family) => readonly Uint8Array[] | undefined;

function namesOf(table: NameTable): LookUp {
  return inFirstNetwork((id, name, family) => table.addresses(id, name, family));
}

/**
 * Resolves the names of a task's own service as Compose does, so that a server can listen on them. The task's
 * address comes first. The other replicas follow, and so do other services with the same alias, because clustered
 * software finds its peers that way. The service's VIP is left out, since no task can bind it.
 */
function ownServiceOf(
  table: NameTable,
  { service, stack }: ViewTask,
  own: ReadonlyMap<Id, Addresses>,
): LookUp {
  const serviceKey = nameKey(service);
  return inFirstNetwork((id, name, family) => {
    const replicas = table.serviceAddresses(id, name, family, replicasOf(service));
    if (replicas === undefined || serviceKey === undefined) return undefined;
    const inStack = (key: NameKey) =>
      table.serviceAddresses(id, key, family, stack && membersOf(stack)) ?? [];
    const first = own.get(id)?.[family] ?? [];
    return [...first, ...without(replicas, first), ...without(inStack(name), inStack(serviceKey))];
  });
}

function without(addresses: readonly Uint8Array[], excluded: readonly Uint8Array[]): readonly Uint8Array[] {
  const keys = new Set(excluded.map(String));
  return addresses.filter((address) => !keys.has(String(address)));
}

function inFirstNetwork(addressesIn: NameTable["addresses"]): LookUp {
  return (networks, name, family) => {
    let found: readonly Uint8Array[] | undefined;
    for (const id of networks) {
      const addresses = addressesIn(id, name, family);
      if (addresses === undefined) continue;
      if (addresses.length > 0) return addresses;
      found = addresses;
    }
    return found;
  };
}

function addressesByAlias(links: readonly AddressLink[]): ReadonlyMap<NameKey, Addresses> {
  const byAlias = new Map<NameKey, IpAddress[]>();
  for (const { alias, address } of links) {
    const key = nameKey(alias);
    if (key !== undefined) byAlias.set(key, [...(byAlias.get(key) ?? []), address]);
  }
  return new Map([...byAlias].map(([key, addresses]) => [key, addressesByFamily([addresses])]));
}

function linksAndNamesOf(table: NameTable, order: readonly Id[], links: readonly NetworkLink[]): LookUp {
  const names = namesOf(table);
  const byAlias = linksByAlias(order, links);
  return (networks, name, family) => {
    let found: readonly Uint8Array[] | undefined;
    for (const { network, key } of byAlias.get(name) ?? []) {
      if (!networks.includes(network)) continue;
      const addresses = table.addresses(network, key, family);
      if (addresses === undefined) continue;
      if (addresses.length > 0) return addresses;
      found = addresses;
    }
    return found ?? names(networks, name, family);
  };
}

/** Returns the targets of each alias, sorted by the position of their networks in `order`. */
function linksByAlias(
  order: readonly Id[],
  links: readonly NetworkLink[],
): ReadonlyMap<NameKey, readonly LinkTarget[]> {
  const byAlias = new Map<NameKey, LinkTarget[]>();
  const sorted = [...links].sort((a, b) => order.indexOf(a.network) - order.indexOf(b.network));
  for (const { alias, network, name } of sorted) {
    const [aliasKey, key] = [nameKey(alias), nameKey(name)];
    if (aliasKey === undefined || key === undefined) continue; // not a valid DNS name
    byAlias.set(aliasKey, [...(byAlias.get(aliasKey) ?? []), { network, key }]);
  }
  return byAlias;
}

function scopedAddresses(
  lookUp: LookUp,
  scopes: readonly ScopedNetwork[],
  name: NameKey,
  family: Family,
): readonly Uint8Array[] | undefined {
  for (const { ids, suffix } of scopes) {
    if (!name.endsWith(suffix)) continue;
    const found = lookUp(ids, name.slice(0, -suffix.length), family);
    if (found !== undefined) return found;
  }
  return undefined;
}
