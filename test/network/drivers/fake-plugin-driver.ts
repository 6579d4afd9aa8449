import { addressPart, type Id, parseInterfaceAddress, parseMac } from "../../../src/core/index.ts";
import {
  type DriverEndpoint,
  type DriverNetwork,
  type DriverState,
  type EndpointResult,
  ImperativeDriver,
  type JoinResult,
} from "../../../src/network/drivers/index.ts";
import type { HostAdmin } from "../cnm/host-admin.ts";

/** Plugin methods that support fault injection. */
export type PluginMethod =
  | "createNetwork"
  | "deleteNetwork"
  | "createEndpoint"
  | "deleteEndpoint"
  | "join"
  | "leave"
  | "programExternalConnectivity"
  | "revokeExternalConnectivity";

export type FailureMode =
  /** Throws before doing anything, as if the request never arrived. */
  | "throws"
  /** Does the work but reports a failure. */
  | "rejects"
  /** Does the work, then hangs until the caller aborts. */
  | "hangs"
  /** Does the work but returns a malformed response. */
  | "answers junk"
  | "changes the address"
  | "changes the MAC address"
  | "names no link"
  | "names a link that is not there";

/** Returns the host-side name of the link that the plugin creates for an endpoint. */
function pluginLink(endpoint: Id): string {
  return `pg-${endpoint.slice(0, 8)}`;
}

/**
 * Simulates an out-of-process plugin: it keeps its own state, creates links in the host namespace and can
 * fail or return bad responses. It survives controller restarts.
 */
export class FakePluginDriver extends ImperativeDriver {
  readonly name = "plugin";
  /** All calls, in order. */
  readonly calls: string[] = [];
  /** Current plugin state: `network n1`, `endpoint e1`, `joined e1`, `external e1`. */
  readonly state = new Set<string>();
  /** A one-shot failure to inject. */
  failure: { readonly verb: PluginMethod; readonly how: FailureMode } | undefined;
  onHang: () => void = () => {};
  readonly #admin: HostAdmin;

  constructor(admin: HostAdmin) {
    super();
    this.#admin = admin;
  }

  createNetwork({ name }: Pick<DriverNetwork, "name">, _others: unknown, signal?: AbortSignal) {
    return this.#do<DriverState>("createNetwork", name, signal, () => {
      this.state.add(`network ${name}`);
      return { secret: `of ${name}` };
    });
  }

  deleteNetwork({ name }: Pick<DriverNetwork, "name">) {
    return this.#do("deleteNetwork", name, undefined, () => void this.state.delete(`network ${name}`));
  }

  createEndpoint(_network: DriverNetwork, endpoint: DriverEndpoint, signal?: AbortSignal) {
    return this.#do<EndpointResult>("createEndpoint", endpoint.name, signal, (how) => {
      this.state.add(`endpoint ${endpoint.name}`);
      if (how === "changes the MAC address") return { macAddress: parseMac("02:00:00:00:00:99") };
      if (how === "changes the address") return { addresses: [parseInterfaceAddress("10.66.66.66/24")] };
      return {};
    });
  }

  deleteEndpoint(_network: DriverNetwork, { name }: DriverEndpoint) {
    return this.#do("deleteEndpoint", name, undefined, () => void this.state.delete(`endpoint ${name}`));
  }

  join(network: DriverNetwork, { id, name }: DriverEndpoint, _sandbox: unknown, signal?: AbortSignal) {
    return this.#do<JoinResult>("join", name, signal, (how) => {
      this.state.add(`joined ${name}`);
      this.#admin.addVeth(pluginLink(id));
      const link = how === "names a link that is not there" ? "pg-nowhere" : pluginLink(id);
      return {
        ...(how === "names no link" ? {} : { link }),
        gateways: network.pools.flatMap(({ gateway }) =>
          gateway === undefined ? [] : [addressPart(gateway)],
        ),
        staticRoutes: [],
        disableGatewayService: false,
      };
    });
  }

  leave(_network: DriverNetwork, { id, name }: DriverEndpoint) {
    return this.#do("leave", name, undefined, () => {
      // weft must move the link back to the host namespace before calling leave.
      if (this.#admin.hasLink(pluginLink(id))) this.#admin.deleteLink(pluginLink(id));
      else if (this.state.has(`joined ${name}`)) this.calls.push(`the link of ${name} was not given back`);
      this.state.delete(`joined ${name}`);
    });
  }

  override programExternalConnectivity(_network: DriverNetwork, { name }: DriverEndpoint) {
    return this.#do(
      "programExternalConnectivity",
      name,
      undefined,
      () => void this.state.add(`external ${name}`),
    );
  }

  override revokeExternalConnectivity(_network: DriverNetwork, { name }: DriverEndpoint) {
    return this.#do(
      "revokeExternalConnectivity",
      name,
      undefined,
      () => void this.state.delete(`external ${name}`),
    );
  }

  /** Deliberately not async, so that the `throws` mode throws synchronously. */
  #do<T>(
    verb: PluginMethod,
    what: string,
    signal: AbortSignal | undefined,
    work: (how: FailureMode | undefined) => T,
  ): Promise<T> {
    this.calls.push(`${verb} ${what}`);
    const how = this.failure?.verb === verb ? this.failure.how : undefined;
    if (how !== undefined) this.failure = undefined;
    if (how === "throws") throw new TypeError("the plugin is not there");
    const result = work(how);
    if (how === "rejects") return Promise.reject(new Error("the plugin fell over"));
    // The cast is deliberate: a real plugin can return a value of any type.
    if (how === "answers junk") return Promise.resolve("%%%" as T);
    return how === "hangs" ? this.#untilAborted(signal) : Promise.resolve(result);
  }

  #untilAborted(signal: AbortSignal | undefined): Promise<never> {
    return new Promise((_resolve, reject) => {
      signal?.addEventListener("abort", () => reject(signal.reason));
      this.onHang();
    });
  }
}
