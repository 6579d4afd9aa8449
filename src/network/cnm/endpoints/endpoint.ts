import {
  addressPart,
  familyOf,
  type Id,
  type InterfaceAddress,
  type IpAddress,
  type MacAddress,
} from "../../../core/index.ts";
import type { Backend } from "../../load-balancer/index.ts";
import type { CnmContext } from "../context/context.ts";
import { activeAddresses } from "../plans/disabled-ipv6.ts";
import { driverEndpoint, driverNetwork } from "../plans/driver-views.ts";
import { driverOf } from "../plans/view.ts";
import { isConnected } from "../records/endpoint-state.ts";
import { endpointOf, networkOf } from "../records/lookups.ts";
import type { EndpointRecord } from "../records/records.ts";
import { setBackend } from "./change-endpoint.ts";
import { connect } from "./connect.ts";
import type { JoinOptions } from "./endpoint-options.ts";
import { deleteEndpoint, disconnect } from "./remove-endpoint.ts";

/** A snapshot of an endpoint, as returned by {@link Endpoint.info}. */
export interface EndpointInfo {
  readonly id: Id;
  readonly name: string;
  readonly network: Id;
  readonly macAddress: MacAddress | undefined;
  readonly ipv4Address: InterfaceAddress | undefined;
  readonly ipv6Address: InterfaceAddress | undefined;
  readonly linkLocalAddresses: readonly InterfaceAddress[];
  /** The network's default gateways. Empty while the endpoint is disconnected. */
  readonly gateways: readonly IpAddress[];
  readonly sandbox: Id | undefined;
  /** The interface name inside the sandbox. */
  readonly interfaceName: string | undefined;
  readonly aliases: readonly string[];
  /** Driver-specific information. */
  readonly driverInfo: Readonly<Record<string, unknown>>;
}

/** A handle to an endpoint, which attaches a sandbox to a network. Each call reads current state. */
export class Endpoint {
  readonly id: Id;
  readonly name: string;
  readonly networkId: Id;
  readonly #context: CnmContext;

  constructor(context: CnmContext, { id, name, network }: EndpointRecord) {
    this.#context = context;
    this.id = id;
    this.name = name;
    this.networkId = network;
  }

  /** Returns the stored record: user options and allocated resources. Throws ENDPOINT_NOT_FOUND. @internal */
  record(): EndpointRecord {
    return endpointOf(this.#context, this.id);
  }

  /** Returns the endpoint's addresses, sandbox and driver info. Throws ENDPOINT_NOT_FOUND. */
  async info(): Promise<EndpointInfo> {
    const record = endpointOf(this.#context, this.id);
    const network = networkOf(this.#context, record.network);
    const { id, name, macAddress, aliases } = record;
    const join = isConnected(record) ? record.join : undefined;
    const addresses = activeAddresses(record).map(({ address }) => address);
    return {
      id,
      name,
      network: network.id,
      macAddress,
      ipv4Address: addresses.find((address) => familyOf(addressPart(address)) === 4),
      ipv6Address: addresses.find((address) => familyOf(addressPart(address)) === 6),
      linkLocalAddresses: record.linkLocal ?? [],
      gateways: join?.result?.gateways ?? [],
      sandbox: join?.sandbox,
      interfaceName: join?.ifname,
      aliases,
      driverInfo: await driverOf(this.#context, network.driver).endpointInfo(
        driverNetwork(network),
        driverEndpoint(record),
      ),
    };
  }

  /**
   * Connects the endpoint to a sandbox. Resolves once the interface is up and its DNS names are published.
   * Throws ENDPOINT_JOINED, INTERFACE_NAME_IN_USE, ADDRESS_CONFLICT, or a driver or kernel error, leaving the
   * endpoint disconnected.
   */
  async join(sandbox: { readonly id: Id }, options: JoinOptions = {}): Promise<void> {
    await this.#context.operations.run(
      () =>
        connect(this.#context, {
          network: this.networkId,
          sandbox: sandbox.id,
          endpoint: this.id,
          join: options,
        }),
      "endpoint join",
    );
  }

  /**
   * Registers a connected endpoint as a service backend on all hosts. Throws ENDPOINT_NOT_FOUND, or KERNEL if
   * the backend's rules can't be loaded, in which case it gets no traffic.
   * @internal
   */
  setBackend(backend: Backend): Promise<void> {
    return this.#context.operations.run(() => setBackend(this.#context, this.id, backend));
  }

  /** Disconnects the endpoint from its sandbox. Throws ENDPOINT_NOT_JOINED. */
  async leave(): Promise<void> {
    await this.#context.operations.run(() => disconnect(this.#context, this.id), "endpoint leave");
  }

  /**
   * Deletes the endpoint, disconnecting it first if `force` is set. Throws ENDPOINT_JOINED or
   * ENDPOINT_NOT_FOUND.
   */
  async delete({ force = false }: { readonly force?: boolean } = {}): Promise<void> {
    await this.#context.operations.run(async () => {
      if (force && isConnected(this.record())) await disconnect(this.#context, this.id);
      await deleteEndpoint(this.#context, this.id);
    }, "endpoint delete");
  }
}
