import type { Family, Id, IpAddress } from "../core/index.ts";
import { belowWeftDomain, type NameKey, nameKey } from "./name.ts";
import { type Addresses, addressesByFamily, type NameTable, ownNames } from "./name-table.ts";

/** A network that a sandbox is attached to. */
export interface NetworkRef {
  readonly id: Id;
  /** The network's name. A client can ask for `<name>.<network>` to search this network only. */
  readonly name: string;
}

/** An alias that only one sandbox sees, for a name in one of its networks (Docker's `--link`). */
interface NetworkLink {
  readonly alias: string;
  readonly network: Id;
  /**
   * The target of the alias. It is looked up for each query, so the link still works after its target has restarted.
   */
  readonly name: string;
}

/** A name that only one sandbox sees, for one of the name's addresses (Docker's `--add-host`). */
interface AddressLink {
  readonly alias: string;
  readonly address: IpAddress;
}

/** A name that only one sandbox sees. */
export type NameLink = NetworkLink | AddressLink;

/** What decides which names one sandbox can see. */
export interface ViewConfig {
  /** The sandbox's networks, ordered by their preference as default gateway. */
  readonly networks: readonly NetworkRef[];
  readonly links?: readonly NameLink[];
  /** The stacks whose services the sandbox prefers, in this order. */
  readonly stacks?: readonly string[];
}

/** The names that one sandbox can see. */
export interface NameView {
  /**
   * Returns the addresses of `name`, as bytes. Returns an empty list if the name exists but has no address of `family`,
   * and undefined if the name does not exist.
   */
  addresses(name: NameKey, family: Family): readonly Uint8Array[] | undefined;
  /** Returns the names of `address`, preferred name first, or an empty list if the address is unknown. */
  pointers(address: IpAddress): readonly string[];
  /** Whether `name` equals a network's name or is a subdomain of it. */
  underNetwork(name: NameKey): boolean;
  /** Whether `name` is a network's name, or a domain above one. */
  isNetwork(name: NameKey): boolean;
}

/** The target of a link, with the lookup key of its name. */
interface LinkTarget {
  readonly network: Id;
  readonly key: NameKey;
}

/** All networks with the same name, in gateway order. */
interface ScopedNetwork {
  readonly ids: readonly Id[];
  readonly key: NameKey;
  readonly suffix: string;
}

/**
 * Creates the view that a sandbox has of `table`.
 *
 * The view first looks up the whole name in each network. Then it splits the name into `<name>.<network>` and searches
 * only the networks with that name, those with the shortest network name first: `web.my.net` is `web.my` in the network
 * `net` before it is `web` in the network `my.net`. In each of these steps, the first network with an address of the
 * wanted family wins. If networks know the name but have no such address, the search ends without an address.
 *
 * A full name, `<name>.<network>.weft.internal`, belongs to the one network with the longest name that fits, as a name belongs to
 * its closest zone. So no container of another network can have it.
 *
 * Each step looks at `links` before the names of the networks. An alias therefore hides the same name in a network, as
 * long as the link's target exists. The target of a link is never another link. An alias for an address comes first, as
 * in C libraries, which read /etc/hosts before they ask a name server.
 *
 * The view takes all steps for the names of services before it takes any for links and containers. So no container can
 * hide a service, whatever name it has and whichever network it is on. Among the services, those of `stacks` come first, in this order.
 * Stacks on a shared network often use the same short names. Next comes the service that has the name as its own, so no alias of
 * another service takes its clients.
 */
export function createView(table: NameTable, { networks, links = [], stacks = [] }: ViewConfig): NameView {
  const ids = networks.map(({ id }) => id);
  const scopes = scopesOf(networks);
  const networkLinks = links.filter((link) => "network" in link);
  const services = inFirstNetwork((id, name, family) => table.serviceAddresses(id, name, family));
  const ofStacks = [...stacks, ownNames].map((stack) =>
    inFirstNetwork((id, name, family) => table.serviceAddresses(id, name, family, stack)),
  );
  const containers = networkLinks.length === 0 ? namesOf(table) : linksAndNamesOf(table, ids, networkLinks);
  const hosts = addressesByAlias(links.filter((link) => "address" in link));
  const search = (lookUp: LookUp, name: NameKey, family: Family) => {
    const scoped = belowWeftDomain(name);
    if (scoped === undefined)
      return lookUp(ids, name, family) ?? scopedAddresses(lookUp, scopes, name, family);
    const closest = scopes.findLast(({ suffix }) => scoped.endsWith(suffix));
    return closest && scopedAddresses(lookUp, [closest], scoped, family);
  };
  const searchServices = (name: NameKey, family: Family) => {
    const ofAll = search(services, name, family);
    if (ofAll === undefined) return undefined;
    for (const ofStack of ofStacks) {
      const own = search(ofStack, name, family);
      if (own !== undefined) return own;
    }
    return ofAll;
  };
  return {
    addresses(name, family) {
      return hosts.get(name)?.[family] ?? searchServices(name, family) ?? search(containers, name, family);
    },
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
 * Looks up a name in several networks. Returns the addresses from the first network that has any, an empty list if
 * networks know the name but have no address of `family`, and undefined if no network knows the name.
 */
type LookUp = (networks: readonly Id[], name: NameKey, family: Family) => readonly Uint8Array[] | undefined;

function namesOf(table: NameTable): LookUp {
  return inFirstNetwork((id, name, family) => table.addresses(id, name, family));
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
    if (aliasKey === undefined || key === undefined) continue; // no DNS message can carry one of these names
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
