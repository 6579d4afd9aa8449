import {
  addressPart,
  type Family,
  familyOf,
  type IpAddress,
  isWeftError,
  WeftError,
} from "../../../core/index.ts";
import type { AddressConflict } from "../../../linux/kernel/index.ts";
import { conflictProbeOption, type Driver, probesForConflicts } from "../../drivers/index.ts";
import type { CnmContext } from "../context/context.ts";
import { driverNetwork } from "../plans/driver-views.ts";
import { networkOwner } from "../plans/owners.ts";
import { driverOf } from "../plans/view.ts";
import type { AddressRecord, EndpointRecord, NetworkRecord } from "../records/records.ts";
import { allocateAddress, releaseAddresses } from "./allocate-address.ts";
import type { EndpointOptions } from "./endpoint-options.ts";

/**
 * How long each probe round waits for replies. RFC 5227 calls for several seconds, which is too slow for
 * container startup.
 */
const windowMs = 200;
/** Total time budget for all of an endpoint's probe rounds. */
const budgetMs = 300;
/**
 * Minimum wait per probe round, even if the time budget is spent. Otherwise a busy event loop could end the
 * search after the first address.
 */
const minWindowMs = 33;
/**
 * Maximum number of addresses to try per endpoint. An address's owner usually replies within a millisecond,
 * so probing used addresses is cheap.
 */
const maxTried = 64;
/** Factor by which the number of addresses grows in each probe round. */
const growth = 4;
/** The rounds probe 1, 4, 16 and 43 addresses. */
const roundCount = 4;

/**
 * Validates a network's address conflict probing option. Throws INVALID_OPTION for a bad value, or
 * UNKNOWN_OPTION if the driver never attaches to a physical network. Imperative drivers, such as plugins, may
 * define the option themselves.
 */
export function checkProbeOption(driver: Driver, options: NetworkRecord["options"]): void {
  if (options[conflictProbeOption] === undefined) return;
  if (driver.underlay !== undefined) probesForConflicts(options);
  else if (!driver.capabilities.imperative) {
    throw new WeftError(
      "UNKNOWN_OPTION",
      `unknown option "${conflictProbeOption}" for driver ${driver.name}: its networks are never connected to a physical network`,
    );
  }
}

/** Returns the host link to probe for address conflicts, or undefined if the network isn't probed. */
export function probedLink(context: CnmContext, network: NetworkRecord): string | undefined {
  if (network.configOnly) return undefined;
  const driver = driverOf(context, network.driver);
  if (driver.underlay === undefined || !probesForConflicts(network.options)) return undefined;
  const { link, routed } = driver.underlay.of(driverNetwork(network)) ?? {};
  return routed === true ? undefined : link;
}

/**
 * Throws ADDRESS_CONFLICT if another machine, such as the router, already uses an address that the new
 * network would assign to this host. May also throw ABORTED.
 */
export async function assertHostAddressesFree(
  { facts }: CnmContext,
  driver: Driver,
  network: NetworkRecord,
  signal: AbortSignal | undefined,
): Promise<void> {
  const planned = driver.underlay?.hostAddresses?.(driverNetwork(network));
  if (planned === undefined || !probesForConflicts(network.options)) return;
  const { link, addresses } = planned;
  const shouldStop = (conflicts: readonly AddressConflict[]) => conflicts.length > 0;
  const [found] = await facts.addressesInUse(link, { addresses, ours: [], windowMs, shouldStop, signal });
  if (found === undefined) return;
  const { address, mac } = found;
  throw new WeftError(
    "ADDRESS_CONFLICT",
    `gateway address ${address} for network ${network.name} is already in use by ${mac} on ${link}. Choose a free one with --gateway, or add -o ${conflictProbeOption}=false if that device replies to probes for unused addresses`,
    { details: { address, mac, link } },
  );
}

/**
 * Detects IP conflicts that arise after an endpoint's addresses are probed but before its interface comes up.
 */
export interface AddressGuard {
  /** Throws ADDRESS_CONFLICT if another machine has claimed one of the addresses since the probe. */
  readonly check: () => void;
  /** Stops watching for conflicts. Call once the interface is up or the endpoint is discarded. */
  readonly stop: () => void;
}

/**
 * Probes an endpoint's addresses on `link`. For a new endpoint, pass its options as `given`,
 * so that automatic addresses can be replaced. Throws ADDRESS_CONFLICT, ABORTED or KernelError.
 *
 * The guard then defends the addresses: it detects new conflicts and responds to other machines' probes. The kernel
 * takes over once the interface is up, which can be slow when many endpoints join concurrently.
 */
export async function probeAddresses(
  context: CnmContext,
  search: Omit<AddressSearch, "chosen" | "avoidedAddresses">,
  given: EndpointOptions | undefined,
): Promise<AddressGuard> {
  const { link } = search;
  const chosen = ([4, 6] as const).filter((family) => given && given[`ipv${family}Address`] === undefined);
  const endpoint = await withUnusedAddresses(context, {
    ...search,
    chosen,
    avoidedAddresses: given?.avoidedAddresses,
  });
  if (endpoint !== search.endpoint) await context.commit({ endpoints: [endpoint] }, "memory");

  const { macAddress } = endpoint;
  const guard = context.facts.guardAddresses(link, {
    addresses: [...endpoint.addresses.map(ipOf), ...linkLocalOf(endpoint)],
    ours: macAddress === undefined ? [] : [macAddress],
  });
  const check = () => {
    const [first] = guard.conflicts();
    if (first !== undefined) throw conflict(link, first);
  };
  return { check, stop: () => guard.end() };
}

/** An endpoint about to join a sandbox, and the link to probe for address conflicts. */
export interface AddressSearch {
  readonly network: NetworkRecord;
  /** The host interface to send probes on. */
  readonly link: string;
  readonly endpoint: EndpointRecord;
  /** IP families whose address may be replaced on a conflict. Empty for an existing endpoint. */
  readonly chosen: readonly Family[];
  /** See {@link EndpointOptions.avoidedAddresses}. */
  readonly avoidedAddresses?: readonly IpAddress[] | undefined;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Probes an endpoint's addresses and replaces any auto-assigned ones that another machine is using. Returns
 * the updated endpoint and releases all other addresses that were tried. On failure, only the original
 * addresses stay allocated. Runs without locks. Throws ADDRESS_CONFLICT or ABORTED.
 */
export async function withUnusedAddresses(context: CnmContext, init: AddressSearch): Promise<EndpointRecord> {
  const { network, endpoint } = init;
  const search = new Search(context, init);
  try {
    const addresses = await search.run();
    await search.releaseExcept(addresses);
    if (addresses.every((one) => endpoint.addresses.includes(one))) return endpoint;
    context.events.emit({
      event: "address-conflict",
      what: `${endpoint.name} on ${network.name}`,
      conflicts: search.conflicts,
      taken: addresses.filter((one) => !endpoint.addresses.includes(one)).map(({ address }) => address),
    });
    return { ...endpoint, addresses };
  } catch (error) {
    await search.releaseExcept(endpoint.addresses);
    throw error;
  }
}

/** Finds conflict-free addresses for one endpoint by probing in rounds. */
class Search {
  /** Addresses found in use by other machines. */
  readonly conflicts: AddressConflict[] = [];
  readonly #context: CnmContext;
  readonly #network: NetworkRecord;
  readonly #link: string;
  readonly #endpoint: EndpointRecord;
  readonly #avoidedAddresses: readonly IpAddress[] | undefined;
  readonly #signal: AbortSignal | undefined;
  /** Addresses that cannot be replaced, because the user or the driver chose them. */
  readonly #fixed: readonly IpAddress[];
  /** Auto-assigned addresses with no conflict so far, per family, in allocation order. */
  readonly #candidates: Map<Family, readonly AddressRecord[]>;
  /** All allocated addresses, including the endpoint's original ones. */
  readonly #reserved: AddressRecord[];

  constructor(context: CnmContext, init: AddressSearch) {
    const { network, link, endpoint, chosen, avoidedAddresses, signal } = init;
    this.#context = context;
    this.#network = network;
    this.#link = link;
    this.#endpoint = endpoint;
    this.#avoidedAddresses = avoidedAddresses;
    this.#signal = signal;
    this.#reserved = [...endpoint.addresses];
    const isChosen = ({ poolId, address }: AddressRecord) =>
      poolId !== "" && chosen.includes(familyOf(address));
    const candidates = endpoint.addresses.filter(isChosen);
    this.#candidates = new Map(candidates.map((one) => [familyOf(one.address), [one]]));
    const fixed = endpoint.addresses.filter((one) => !isChosen(one));
    this.#fixed = [...fixed.map(ipOf), ...linkLocalOf(endpoint)];
  }

  /** Returns a conflict-free address for each of the endpoint's original addresses, in order. */
  async run(): Promise<readonly AddressRecord[]> {
    const { clock } = this.#context;
    const deadline = clock.monotonic() + budgetMs;
    for (let set = 1, size = growth; ; set++, size *= growth) {
      const remainingMs = deadline - clock.monotonic() - minWindowMs * Math.max(0, roundCount - set);
      await this.#probe(Math.max(minWindowMs, Math.min(windowMs, remainingMs)));
      const families = [...this.#candidates]
        .filter(([, candidates]) => candidates.length === 0)
        .map(([family]) => family);
      if (families.length === 0) return this.#result();
      for (const family of families) {
        if ((await this.#allocateMore(family, size)) === 0) throw this.#exhausted(family);
      }
    }
  }

  /** Releases all allocated addresses except `kept`. Failures are reported as events. */
  async releaseExcept(kept: readonly AddressRecord[]): Promise<void> {
    const rest = this.#reserved.filter((one) => !kept.includes(one));
    try {
      await releaseAddresses(this.#context, this.#network, rest);
    } catch (error) {
      this.#context.events.emit({ event: "removal-failed", what: networkOwner(this.#network.id), error });
    }
  }

  /**
   * Probes all addresses concurrently, stopping early if every candidate in a family is in use. Throws
   * ADDRESS_CONFLICT if a fixed address is in use.
   */
  async #probe(ms: number): Promise<void> {
    const sets = [...this.#candidates.values()].map((set) => set.map(ipOf));
    const shouldStop = (conflicts: readonly AddressConflict[]) => {
      const addresses = new Set(conflicts.map(({ address }) => address));
      return (
        this.#fixed.some((one) => addresses.has(one)) ||
        sets.some((set) => set.every((one) => addresses.has(one)))
      );
    };
    const all = [...this.#fixed, ...sets.flat()];
    const { macAddress } = this.#endpoint;
    const ours = macAddress === undefined ? [] : [macAddress];
    const probe = { addresses: all, ours, windowMs: ms, shouldStop, signal: this.#signal };
    const conflicts = await this.#context.facts.addressesInUse(this.#link, probe);
    const clash = conflicts.find(({ address }) => this.#fixed.includes(address));
    if (clash !== undefined) throw conflict(this.#link, clash);
    this.conflicts.push(...conflicts);
    const addresses = new Set(conflicts.map(({ address }) => address));
    for (const [family, set] of this.#candidates)
      this.#candidates.set(
        family,
        set.filter((one) => !addresses.has(ipOf(one))),
      );
  }

  /**
   * Allocates up to `size` more addresses and returns the count. Conflicting addresses stay allocated so that
   * IPAM does not hand them out again.
   */
  async #allocateMore(family: Family, size: number): Promise<number> {
    const taken: AddressRecord[] = [];
    const tried = this.conflicts.filter(({ address }) => familyOf(address) === family).length;
    while (taken.length < Math.min(size, maxTried - tried)) {
      const one = await this.#allocateOne(family);
      if (one === undefined) break;
      this.#reserved.push(one);
      taken.push(one);
    }
    this.#candidates.set(family, taken);
    return taken.length;
  }

  async #allocateOne(family: Family): Promise<AddressRecord | undefined> {
    const { macAddress } = this.#endpoint;
    try {
      const request = { macAddress, avoidedAddresses: this.#avoidedAddresses, signal: this.#signal };
      const one = await allocateAddress(this.#context, this.#network, family, request);
      // Some IPAM drivers always return the same address for a MAC address.
      return one === undefined || this.#reserved.some(({ address }) => address === one.address)
        ? undefined
        : one;
    } catch (error) {
      if (isWeftError(error, "NO_AVAILABLE_ADDRESSES")) return undefined;
      throw error;
    }
  }

  #result(): readonly AddressRecord[] {
    return this.#endpoint.addresses.map((one) => {
      const [first] = this.#candidates.get(familyOf(one.address)) ?? [];
      return first === undefined || this.#fixed.includes(ipOf(one)) ? one : first;
    });
  }

  #exhausted(family: Family): WeftError {
    const conflicts = this.conflicts.filter(({ address }) => familyOf(address) === family);
    const last = conflicts.at(-1);
    return new WeftError(
      "ADDRESS_CONFLICT",
      `all ${conflicts.length} IPv${family} addresses tried for network ${this.#network.name} are in use by other machines on ${this.#link} (last tried ${last?.address}, used by ${last?.mac}). Specify an unused range with --ip-range`,
      { details: { link: this.#link, conflicts } },
    );
  }
}

function ipOf({ address }: AddressRecord): IpAddress {
  return addressPart(address);
}

function linkLocalOf({ linkLocal = [] }: EndpointRecord): readonly IpAddress[] {
  return linkLocal.map((address) => addressPart(address));
}

function conflict(link: string, { address, mac }: AddressConflict): WeftError {
  return new WeftError(
    "ADDRESS_CONFLICT",
    `address ${address} is already in use by ${mac} on ${link}. Choose a different one, or create the network with -o ${conflictProbeOption}=false if that device replies to probes for unused addresses`,
    { details: { address, mac, link } },
  );
}
