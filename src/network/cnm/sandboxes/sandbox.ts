import type { Id } from "../../../core/index.ts";
import type { PortBinding } from "../../ports/index.ts";
import type { CnmContext } from "../context/context.ts";
import { connect } from "../endpoints/connect.ts";
import { Endpoint } from "../endpoints/endpoint.ts";
import type { EndpointOptions, JoinOptions } from "../endpoints/endpoint-options.ts";
import { reachablePorts } from "../plans/ports/ports-plan.ts";
import { sandboxOf } from "../records/lookups.ts";
import type { SandboxRecord } from "../records/records.ts";
import { deleteSandbox } from "./delete-sandbox.ts";
import { followEngine, releaseInterface } from "./follow-engine.ts";
import { type SandboxUpdate, updateSandbox } from "./update-sandbox.ts";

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

  /** Returns the sandbox's record. Throws SANDBOX_NOT_FOUND. @experimental */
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
    const record = await this.#context.operations.run(
      () =>
        connect(this.#context, {
          network: network.id,
          sandbox: this.id,
          endpoint: options,
          join: options,
        }),
      "sandbox connect",
    );
    return new Endpoint(this.#context, record);
  }

  /** Makes several changes at once, all or nothing. Throws the errors of {@link updateSandbox}. @internal */
  update(update: SandboxUpdate): Promise<void> {
    return this.#context.operations.run(() => updateSandbox(this.#context, this.id, update));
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
