import { deepEqual, type Id, type IpAddress, parseAddress } from "../../../core/index.ts";
import { type PortBinding, parsePortSpecs } from "../../ports/index.ts";
import type { CnmContext } from "../context/context.ts";
import { withAllLocks } from "../context/locks.ts";
import { connect } from "../endpoints/connect.ts";
import { Endpoint } from "../endpoints/endpoint.ts";
import type { EndpointOptions, JoinOptions } from "../endpoints/endpoint-options.ts";
import { reachablePorts } from "../plans/ports/ports-plan.ts";
import { sandboxOf } from "../records/lookups.ts";
import type { ContainerLabels, SandboxRecord } from "../records/records.ts";
import { changeSandbox, renameSandbox } from "./change-sandbox.ts";
import { deleteSandbox } from "./delete-sandbox.ts";
import { followEngine, releaseInterface } from "./follow-engine.ts";

/** A file that the container runtime mounts into the container. */
export interface SandboxFile {
  /** The path on the host. The file is updated in place, so bind mounts stay valid. */
  readonly source: string;
  readonly target: "/etc/hosts" | "/etc/resolv.conf" | "/etc/hostname";
}

/** A handle to a container's network namespace and config files. Each call reads current state. */
export class Sandbox {
  readonly id: Id;
  /** The path of the sandbox's network namespace. */
  readonly key: string;
  /** The hosts, resolv.conf and hostname files. */
  readonly files: readonly SandboxFile[];
  readonly #context: CnmContext;
  readonly #initialName: string;

  constructor(context: CnmContext, { id, containerId, hostNetns }: SandboxRecord, hostNetnsPath: string) {
    this.#context = context;
    this.id = id;
    this.#initialName = containerId;
    this.key = hostNetns ? hostNetnsPath : context.paths.netns(id);
    this.files = (["hosts", "resolv.conf", "hostname"] as const).map((name) => ({
      source: context.paths.file(id, name),
      target: `/etc/${name}` as const,
    }));
  }

  /** The name of the container. */
  get containerId(): string {
    return this.#context.tables.sandboxes.get(this.id)?.containerId ?? this.#initialName;
  }

  /** Returns the sandbox's record. Throws SANDBOX_NOT_FOUND. */
  info(): SandboxRecord {
    return sandboxOf(this.#context, this.id);
  }

  /**
   * Creates an endpoint on `network` and connects it to the sandbox, rolling back on failure. The endpoint
   * name defaults to the container name. Throws any error from `Network.createEndpoint` or
   * {@link Endpoint.join}.
   */
  async connect(
    network: { readonly id: Id },
    options: EndpointOptions & JoinOptions & { readonly name?: string } = {},
  ): Promise<Endpoint> {
    const name = options.name ?? this.containerId;
    const record = await this.#context.operations.run(
      () =>
        connect(this.#context, {
          network: network.id,
          sandbox: this.id,
          endpoint: { ...options, name },
          join: options,
        }),
      "sandbox connect",
    );
    return new Endpoint(this.#context, record);
  }

  /** Renames the sandbox and its endpoints. Throws INVALID_NAME, SANDBOX_EXISTS or ENDPOINT_EXISTS. */
  rename(containerId: string): Promise<void> {
    return this.#context.operations.run(() => renameSandbox(this.#context, this.id, containerId));
  }

  /** Replaces the sandbox's DNS servers. Throws INVALID_ADDRESS. */
  async setDns(servers: readonly string[]): Promise<void> {
    await this.#change({ dns: servers.map(parseAddress) });
  }

  /**
   * Records the engine's `--dns` and `--add-host` addresses so that subnet allocation avoids them.
   * @internal
   */
  async setConfiguredHosts(configuredHosts: readonly IpAddress[]): Promise<void> {
    if (!deepEqual(configuredHosts, this.info().configuredHosts ?? []))
      await this.#change({ configuredHosts });
  }

  /**
   * Sets the names from the container's engine, which take precedence over names on weft networks.
   * @internal
   */
  async setEngineNames(engineNames: NonNullable<SandboxRecord["engineNames"]>): Promise<void> {
    if (!deepEqual(engineNames, this.info().engineNames)) await this.#change({ engineNames });
  }

  /** Sets the labels for policy selectors, and records any engine-managed ports and networks. @internal */
  async setLabels(
    labels: ContainerLabels,
    {
      engineBindings = [],
      engineNetworks = [],
    }: Pick<SandboxRecord, "engineBindings" | "engineNetworks"> = {},
  ): Promise<void> {
    const previous = this.info();
    if (
      !deepEqual(
        [labels, engineBindings, engineNetworks],
        [previous.labels, previous.engineBindings ?? [], previous.engineNetworks ?? []],
      )
    )
      await this.#change({ labels, engineBindings, engineNetworks });
  }

  /**
   * Sets the ports to publish at the next connect. Use this only while none of the sandbox's networks
   * supports port publishing. Throws INVALID_PORT.
   */
  async setPorts(ports: readonly string[]): Promise<void> {
    await this.#change({ ports: parsePortSpecs(ports) });
  }

  #change(fields: Partial<SandboxRecord>): Promise<void> {
    const context = this.#context;
    return context.operations.run(() =>
      withAllLocks(context, this.id, (endpoints) =>
        changeSandbox(context, { ...this.info(), ...fields }, endpoints),
      ),
    );
  }

  /**
   * Configures the namespace and interfaces that the container engine has created so far. Only for sandboxes
   * with a `netnsPath`. With `handover`, poll until it returns true, which means that all interfaces are in
   * the namespace. Call it again after the container starts, in case its sysctls disable IPv6.
   * Throws SANDBOX_NOT_FOUND or a kernel error.
   * @internal
   */
  followEngine(): Promise<boolean> {
    return this.#context.operations.run(() => followEngine(this.#context, this.id));
  }

  /**
   * Removes weft's configuration from an interface that the container engine is about to remove.
   * @internal
   */
  releaseInterface(endpoint: Id): Promise<void> {
    return this.#context.operations.run(() => releaseInterface(this.#context, this.id, endpoint));
  }

  /** Returns the sandbox's endpoints in join order. */
  endpoints(): readonly Endpoint[] {
    return this.#context.tables.endpointsIn(this.id).map((record) => new Endpoint(this.#context, record));
  }

  /** Returns the published port bindings (see `reachablePorts`). Throws SANDBOX_NOT_FOUND. */
  ports(): readonly PortBinding[] {
    return reachablePorts(this.#context, this.info());
  }

  /**
   * Deletes the sandbox and its endpoints. Its namespace and addresses are released in the background; use
   * `Controller.idle()` to wait for that. Throws SANDBOX_NOT_FOUND.
   */
  async delete(): Promise<void> {
    await this.#context.operations.run(() => deleteSandbox(this.#context, this.id), "sandbox delete");
  }
}
