import {
  familyOf,
  type InterfaceAddress,
  type IpAddress,
  messageOf,
  type Prefix,
  parseInterfaceAddress,
  parsePrefix,
  WeftError,
} from "../../core/index.ts";
import type { Plugin, PluginAnswer } from "../../plugins/index.ts";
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
interface Introduction {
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
  #introduction: Introduction | undefined;

  constructor(plugin: Plugin) {
    this.name = plugin.name;
    this.#plugin = plugin;
  }

  async activate(): Promise<void> {
    await this.#plugin.activate("IpamDriver");
    if (this.#introduction !== undefined) return;
    const { RequiresMACAddress, RequiresRequestReplay } = await this.#call(
      "GetCapabilities",
      {},
      { optional: true },
    );
    const spaces = await this.#call("GetDefaultAddressSpaces", {});
    this.#introduction = {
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
    return this.#introduced.capabilities;
  }

  get defaultAddressSpaces(): AddressSpaces {
    return this.#introduced.spaces;
  }

  async requestPool(request: PoolRequest, signal?: AbortSignal): Promise<PoolLease> {
    const { addressSpace, pool = "", subPool = "", options, family } = request;
    const answer = await this.#call(
      "RequestPool",
      { AddressSpace: addressSpace, Pool: pool, SubPool: subPool, Options: options, V6: family === 6 },
      { signal },
    );
    const { PoolID: poolId, Pool, Data } = answer;
    if (typeof poolId !== "string" || poolId === "")
      throw this.#refusal("RequestPool", answer, "a pool with a PoolID");
    try {
      const given = this.#read("RequestPool", Pool, parsePrefix);
      if (familyOf(given) !== family) throw this.#refusal("RequestPool", answer, `an IPv${family} pool`);
      return { poolId, pool: given, data: textsOf(Data) };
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
    return { address: this.#read("RequestAddress", Address, parseInterfaceAddress), data: textsOf(Data) };
  }

  async releaseAddress(poolId: PoolId, address: IpAddress): Promise<void> {
    await this.#plugin.undo("IpamDriver.ReleaseAddress", { PoolID: poolId, Address: address });
  }

  get #introduced(): Introduction {
    if (this.#introduction !== undefined) return this.#introduction;
    throw new WeftError("INTERNAL", `IPAM driver ${this.name} was used before it was activated`);
  }

  #call(method: string, message: object, options?: Parameters<Plugin["call"]>[2]): Promise<PluginAnswer> {
    return this.#plugin.call(`IpamDriver.${method}`, message, options);
  }

  #read<T extends Prefix | InterfaceAddress>(method: string, value: unknown, parse: (text: string) => T): T {
    try {
      return parse(String(value ?? ""));
    } catch (error) {
      throw this.#refusal(method, value, `an address with its prefix length: ${messageOf(error)}`);
    }
  }

  #refusal(method: string, answer: unknown, should: string): WeftError {
    const text = JSON.stringify(answer) ?? "nothing";
    return new WeftError(
      "INVALID_DRIVER_RESPONSE",
      `plugin ${this.name} answered ${text.slice(0, 300)} to IpamDriver.${method} where it should be ${should}`,
    );
  }
}

/** Returns only the string-valued properties of `data`. */
function textsOf(data: unknown): Readonly<Record<string, string>> {
  const members = typeof data === "object" && data !== null ? Object.entries(data) : [];
  return Object.fromEntries(members.filter((one): one is [string, string] => typeof one[1] === "string"));
}
