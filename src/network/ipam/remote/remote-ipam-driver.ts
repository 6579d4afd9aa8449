import {
  familyOf,
  type InterfaceAddress,
  type IpAddress,
  messageOf,
  type Prefix,
  parseInterfaceAddress,
  parsePrefix,
  WeftError,
} from "../../../core/index.ts";
import type { Plugin, PluginResponse } from "../../plugin-client/index.ts";
import type {
  AddressLease,
  AddressRequest,
  AddressSpaces,
  IpamCapabilities,
  IpamDriver,
  PoolId,
  PoolLease,
  PoolRequest,
} from "../ipam-driver.ts";

/** Information reported by the plugin during activation. */
interface PluginInfo {
  readonly capabilities: IpamCapabilities;
  readonly spaces: AddressSpaces;
}

/**
 * Client for an out-of-process Docker IPAM plugin. The protocol is documented at
 * https://github.com/moby/moby/blob/master/daemon/libnetwork/docs/ipam.md.
 */
export class RemoteIpamDriver implements IpamDriver {
  readonly name: string;
  readonly #plugin: Plugin;
  #info: PluginInfo | undefined;

  constructor(plugin: Plugin) {
    this.name = plugin.name;
    this.#plugin = plugin;
  }

  async activate(): Promise<void> {
    await this.#plugin.activate("IpamDriver");
    if (this.#info !== undefined) return;
    const { RequiresMACAddress, RequiresRequestReplay } = await this.#call(
      "GetCapabilities",
      {},
      { optional: true },
    );
    const spaces = await this.#call("GetDefaultAddressSpaces", {});
    this.#info = {
      capabilities: {
        requiresMacAddress: RequiresMACAddress === true,
        requiresRequestReplay: RequiresRequestReplay === true,
      },
      spaces: {
        local: String(spaces.LocalDefaultAddressSpace ?? ""),
        global: String(spaces.GlobalDefaultAddressSpace ?? ""),
      },
    };
  }

  get capabilities(): IpamCapabilities {
    return this.#activeInfo.capabilities;
  }

  get defaultAddressSpaces(): AddressSpaces {
    return this.#activeInfo.spaces;
  }

  async requestPool(request: PoolRequest, signal?: AbortSignal): Promise<PoolLease> {
    const { addressSpace, pool = "", subPool = "", options, family } = request;
    const response = await this.#call(
      "RequestPool",
      { AddressSpace: addressSpace, Pool: pool, SubPool: subPool, Options: options, V6: family === 6 },
      { signal },
    );
    const { PoolID: poolId, Pool, Data } = response;
    if (typeof poolId !== "string" || poolId === "")
      throw this.#badResponse("RequestPool", response, "a pool with a PoolID");
    try {
      const prefix = this.#read("RequestPool", Pool, parsePrefix);
      if (familyOf(prefix) !== family)
        throw this.#badResponse("RequestPool", response, `an IPv${family} pool`);
      return { poolId, pool: prefix, data: stringFields(Data) };
    } catch (error) {
      await this.releasePool(poolId).catch(() => {}); // preserve the original error
      throw error;
    }
  }

  async releasePool(poolId: PoolId): Promise<void> {
    await this.#plugin.undo("IpamDriver.ReleasePool", { PoolID: poolId });
  }

  async requestAddress(
    poolId: PoolId,
    { address, options }: AddressRequest,
    signal?: AbortSignal,
  ): Promise<AddressLease> {
    const message = { PoolID: poolId, Address: address ?? "", Options: options };
    const { Address, Data } = await this.#call("RequestAddress", message, { signal });
    return {
      address: this.#read("RequestAddress", Address, parseInterfaceAddress),
      data: stringFields(Data),
    };
  }

  async releaseAddress(poolId: PoolId, address: IpAddress): Promise<void> {
    await this.#plugin.undo("IpamDriver.ReleaseAddress", { PoolID: poolId, Address: address });
  }

  get #activeInfo(): PluginInfo {
    if (this.#info !== undefined) return this.#info;
    throw new WeftError("INTERNAL", `IPAM driver ${this.name} was used before it was activated`);
  }

  #call(method: string, message: object, options?: Parameters<Plugin["call"]>[2]): Promise<PluginResponse> {
    return this.#plugin.call(`IpamDriver.${method}`, message, options);
  }

  #read<T extends Prefix | InterfaceAddress>(method: string, value: unknown, parse: (text: string) => T): T {
    try {
      return parse(String(value ?? ""));
    } catch (error) {
      throw this.#badResponse(method, value, `an address in CIDR notation (${messageOf(error)})`);
    }
  }

  #badResponse(method: string, response: unknown, expected: string): WeftError {
    const text = JSON.stringify(response) ?? "nothing";
    return new WeftError(
      "INVALID_DRIVER_RESPONSE",
      `plugin ${this.name} returned ${text.slice(0, 300)} for IpamDriver.${method}, expected ${expected}`,
    );
  }
}

/** Returns only the string-valued properties of `data`. */
function stringFields(data: unknown): Readonly<Record<string, string>> {
  const members = typeof data === "object" && data !== null ? Object.entries(data) : [];
  return Object.fromEntries(members.filter((one): one is [string, string] => typeof one[1] === "string"));
}
