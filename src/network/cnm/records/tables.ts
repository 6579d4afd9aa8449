import {
  type ErrorCode,
  findByPrefix,
  type Id,
  type IpAddress,
  isId,
  type MacAddress,
  WeftError,
} from "../../../core/index.ts";
import type { StoreReader, Transaction } from "../../../core/store/index.ts";
import { CachedTable } from "./cached-table.ts";
import { findIgnoringCase } from "./names.ts";
import {
  EndpointRecord,
  HostServiceRecord,
  type LifeState,
  NetworkRecord,
  PolicyRecord,
  RemoteRecord,
  SandboxRecord,
} from "./records.ts";

/** Records with a {@link LifeState}. */
class LifecycleTable<R extends { readonly id: Id; readonly state: LifeState }> extends CachedTable<R> {
  /** Marks a record as ready, unless it has been deleted or is being deleted. */
  putReady(transaction: Transaction, id: Id): void {
    this.change(transaction, id, (record) =>
      record.state === "creating" ? { ...record, state: "ready" } : undefined,
    );
  }

  /** Persists the in-memory copy of a `deleting` record, unless it is already gone from the store. */
  putDeleting(transaction: Transaction, id: Id): void {
    const record = this.get(id);
    if (record?.state === "deleting") this.change(transaction, id, () => record);
  }
}

class EndpointTable extends LifecycleTable<EndpointRecord> {
  /** Records that an endpoint has left its sandbox. */
  putDisconnected(transaction: Transaction, id: Id): void {
    this.change(transaction, id, (record) => ({
      ...record,
      state: record.state === "creating" ? "ready" : record.state,
      join: undefined,
    }));
  }
}

/** Endpoints on other hosts, indexed by network, IP and MAC address. */
class RemoteTable extends CachedTable<RemoteRecord> {
  readonly #byNetwork = new Map<Id, Map<IpAddress | MacAddress | Id, Id>>();

  override set(record: RemoteRecord): void {
    this.remove(record.id);
    super.set(record);
    this.#index(record);
  }

  override remove(id: Id): void {
    const record = this.get(id);
    const index = record === undefined ? undefined : this.#byNetwork.get(record.network);
    if (record === undefined || index === undefined) return;
    for (const key of [record.id, ...keysOf(record)]) if (index.get(key) === id) index.delete(key);
    if (index.size === 0) this.#byNetwork.delete(record.network);
    super.remove(id);
  }

  /** Returns a network's remote endpoints. */
  of(network: Id): readonly RemoteRecord[] {
    const ids = new Set(this.#byNetwork.get(network)?.values());
    return [...ids].flatMap((id) => this.get(id) ?? []);
  }

  /** Returns the network's remote endpoints that share an IP or MAC address with `endpoint`. */
  sharing(network: Id, endpoint: Pick<RemoteRecord, "addresses" | "macAddress">): readonly RemoteRecord[] {
    const index = this.#byNetwork.get(network);
    if (index === undefined) return [];
    const ids = new Set(keysOf(endpoint).flatMap((key) => index.get(key) ?? []));
    return [...ids].flatMap((id) => this.get(id) ?? []);
  }

  #index(record: RemoteRecord): void {
    const index = this.#byNetwork.get(record.network) ?? new Map<IpAddress | MacAddress | Id, Id>();
    this.#byNetwork.set(record.network, index);
    for (const key of [record.id, ...keysOf(record)]) index.set(key, record.id);
  }
}

function keysOf({ addresses, macAddress }: Pick<RemoteRecord, "addresses" | "macAddress">) {
  return macAddress === undefined ? addresses : [...addresses, macAddress];
}

/** All records, indexed by name and by sandbox. */
export class Tables {
  readonly networks = new LifecycleTable("networks", NetworkRecord);
  readonly endpoints = new EndpointTable("endpoints", EndpointRecord);
  readonly sandboxes = new LifecycleTable("sandboxes", SandboxRecord);
  readonly remotes = new RemoteTable("remotes", RemoteRecord);
  readonly services = new CachedTable("services", HostServiceRecord);
  readonly policies = new CachedTable("policies", PolicyRecord);
  readonly #networkNames = new Map<string, Id>();
  readonly #containers = new Map<string, Id>();
  readonly #byNetwork = new Map<Id, Map<string, Id>>();
  readonly #bySandbox = new Map<Id, Set<Id>>();

  /** Increases whenever any in-memory record changes. */
  get revision(): number {
    const all = [this.networks, this.endpoints, this.sandboxes, this.remotes, this.services, this.policies];
    return all.reduce((sum, { revision }) => sum + revision, 0);
  }

  /** Loads all records and builds the indexes. */
  load(reader: StoreReader): void {
    this.networks.load(reader);
    this.endpoints.load(reader);
    this.sandboxes.load(reader);
    this.remotes.load(reader);
    this.services.load(reader);
    this.policies.load(reader);
    for (const network of this.networks.all())
      if (network.state !== "deleting") this.#networkNames.set(network.name, network.id);
    for (const sandbox of this.sandboxes.all())
      if (sandbox.state !== "deleting") this.#containers.set(sandbox.containerId, sandbox.id);
    for (const endpoint of this.endpoints.all()) this.#index(endpoint);
  }

  /** Reserves a name for a network. Throws NETWORK_EXISTS. */
  claimNetworkName(name: string, id: Id): void {
    assertNameFree(this.#networkNames, name, "NETWORK_EXISTS", `network with name ${name} already exists`);
    this.#networkNames.set(name, id);
  }

  freeNetworkName(name: string): void {
    this.#networkNames.delete(name);
  }

  /** Reserves a container ID for a sandbox. Throws SANDBOX_EXISTS. */
  claimContainer(containerId: string, id: Id): void {
    const message = `a sandbox for container ${containerId} already exists`;
    assertNameFree(this.#containers, containerId, "SANDBOX_EXISTS", message);
    this.#containers.set(containerId, id);
  }

  freeContainer(containerId: string, id: Id): void {
    if (this.#containers.get(containerId) === id) this.#containers.delete(containerId);
  }

  /** Reserves a name for an endpoint in its network. Throws ENDPOINT_EXISTS. */
  claimEndpointName(network: NetworkRecord, name: string, id: Id): void {
    const message = `endpoint with name ${name} already exists in network ${network.name}`;
    assertNameFree(this.endpointsOf(network.id), name, "ENDPOINT_EXISTS", message);
    this.#setEndpointName(network.id, name, id);
  }

  #setEndpointName(network: Id, name: string, id: Id): void {
    const names = this.#byNetwork.get(network);
    if (names === undefined) this.#byNetwork.set(network, new Map([[name, id]]));
    else names.set(name, id);
  }

  freeEndpointName(network: Id, name: string): void {
    const names = this.#byNetwork.get(network);
    names?.delete(name);
    if (names?.size === 0) this.#byNetwork.delete(network);
  }

  /** Updates an endpoint's in-memory record and the sandbox index. */
  setEndpoint(record: EndpointRecord): void {
    this.#unindexSandbox(record.id);
    this.endpoints.set(record);
    this.#indexSandbox(record);
  }

  removeEndpoint(id: Id): void {
    this.#unindexSandbox(id);
    this.endpoints.remove(id);
  }

  /** Returns a network's endpoint IDs keyed by name, excluding endpoints being deleted. */
  endpointsOf(network: Id): ReadonlyMap<string, Id> {
    return this.#byNetwork.get(network) ?? new Map();
  }

  /** Returns a sandbox's endpoints in join order, excluding those being disconnected. */
  endpointsIn(sandbox: Id): readonly EndpointRecord[] {
    const ids = [...(this.#bySandbox.get(sandbox) ?? [])];
    const records = ids.flatMap((id) => {
      const record = this.endpoints.get(id);
      return record === undefined || record.join?.leaving === true ? [] : [record];
    });
    return records.sort((a, b) => (a.join?.order ?? 0) - (b.join?.order ?? 0));
  }

  /** Returns the predefined network with this name. */
  predefined(name: string): NetworkRecord | undefined {
    const id = this.#networkNames.get(name);
    const record = id === undefined ? undefined : this.networks.get(id);
    return record?.predefined === true && record.state !== "deleting" ? record : undefined;
  }

  /**
   * Finds a network by exact ID, then name, then unique ID prefix, as Docker does. Throws NETWORK_NOT_FOUND
   * or AMBIGUOUS_ID.
   */
  findNetwork(nameOrId: string): NetworkRecord {
    const id = this.#findId(nameOrId, this.networks, this.#networkNames);
    // Docker accepts `default` as an alias for `bridge`.
    const other = nameOrId === "default" ? this.predefined("bridge") : undefined;
    const record = id === undefined ? other : this.networks.get(id);
    if (record === undefined || record.state === "deleting") {
      // Add a hint for `bridge`, since the user may have picked that network only by default.
      const advice = nameOrId === "bridge" ? ". Specify another network, or run weft doctor" : "";
      throw new WeftError("NETWORK_NOT_FOUND", `network ${nameOrId} not found${advice}`);
    }
    return record;
  }

  /** Finds a sandbox by ID, container ID or unique ID prefix. Throws SANDBOX_NOT_FOUND, AMBIGUOUS_ID. */
  findSandbox(idOrContainer: string): SandboxRecord {
    const id = this.#findId(idOrContainer, this.sandboxes, this.#containers);
    const record = id === undefined ? undefined : this.sandboxes.get(id);
    if (record === undefined || record.state === "deleting") {
      throw new WeftError("SANDBOX_NOT_FOUND", `sandbox ${idOrContainer} not found`);
    }
    return record;
  }

  /** Finds an endpoint by ID, name or unique ID prefix. Throws ENDPOINT_NOT_FOUND or AMBIGUOUS_ID. */
  findEndpoint(network: NetworkRecord, nameOrId: string): EndpointRecord {
    const names = this.endpointsOf(network.id);
    const id =
      [...names.values()].find((one) => one === nameOrId) ??
      names.get(nameOrId) ??
      findByPrefix(names.values(), nameOrId);
    const record = id === undefined ? undefined : this.endpoints.get(id);
    if (record === undefined)
      throw new WeftError("ENDPOINT_NOT_FOUND", `endpoint ${nameOrId} not found in network ${network.name}`);
    return record;
  }

  #findId(
    text: string,
    table: CachedTable<NetworkRecord> | CachedTable<SandboxRecord>,
    names: ReadonlyMap<string, Id>,
  ): Id | undefined {
    if (isId(text) && table.get(text) !== undefined) return text;
    return names.get(text) ?? findByPrefix(names.values(), text);
  }

  #index(endpoint: EndpointRecord): void {
    if (endpoint.state !== "deleting" && this.networks.get(endpoint.network) !== undefined)
      this.#setEndpointName(endpoint.network, endpoint.name, endpoint.id);
    this.#indexSandbox(endpoint);
  }

  #indexSandbox({ id, join }: EndpointRecord): void {
    if (join === undefined) return;
    const ids = this.#bySandbox.get(join.sandbox);
    if (ids === undefined) this.#bySandbox.set(join.sandbox, new Set([id]));
    else ids.add(id);
  }

  #unindexSandbox(id: Id): void {
    const sandbox = this.endpoints.get(id)?.join?.sandbox;
    if (sandbox === undefined) return;
    const ids = this.#bySandbox.get(sandbox);
    ids?.delete(id);
    if (ids?.size === 0) this.#bySandbox.delete(sandbox);
  }
}

/** Throws if `name` is already in `names`, ignoring case as DNS does. */
function assertNameFree(
  names: ReadonlyMap<string, Id>,
  name: string,
  code: ErrorCode,
  message: string,
): void {
  const taken = findIgnoringCase(names.keys(), name);
  if (taken !== undefined) throw new WeftError(code, taken === name ? message : `${message} (as ${taken})`);
}
