import { KeyedLock, runAll } from "../../core/index.ts";
import type { ClusterHost, Driver } from "../drivers/index.ts";
import type { IpamDriver } from "../ipam/index.ts";
import type { CnmContext } from "./context/context.ts";
import { findDriver, findIpamDriver } from "./context/find-driver.ts";

/** Gives the cluster leader access to this host's drivers, for managing global-scope networks. */
export class HostDrivers {
  readonly #context: CnmContext;
  /** Serializes discovery, since concurrent calls would notify a plugin of the same host twice. */
  readonly #discoveries = new KeyedLock();

  constructor(context: CnmContext) {
    this.#context = context;
  }

  /** Finds a network driver. Throws DRIVER_NOT_FOUND or PLUGIN_UNREACHABLE. */
  network(name: string): Promise<Driver> {
    return findDriver(this.#context, name);
  }

  /** Finds an IPAM driver. Throws DRIVER_NOT_FOUND or PLUGIN_UNREACHABLE. */
  ipam(name: string): Promise<IpamDriver> {
    return findIpamDriver(this.#context, name);
  }

  /** Sends the cluster's host list to `drivers` (default: all). Tries every driver before throwing. */
  discover(
    hosts: readonly ClusterHost[],
    drivers: readonly Driver[] = [...this.#context.drivers.values()],
  ): Promise<void> {
    return runAll(
      "notify drivers of cluster hosts",
      drivers.map((driver) => () => this.#discoveries.run(driver.name, async () => driver.discover?.(hosts))),
    );
  }
}
