import { KeyedLock, runAll } from "../core/index.ts";
import type { ClusterHost, Driver } from "../drivers/index.ts";
import type { IpamDriver } from "../ipam/index.ts";
import type { CnmContext } from "./context.ts";
import { findDriver, findIpamDriver } from "./find-driver.ts";

/** A controller's drivers, for the cluster. Its leader calls them about networks that belong to no single host. */
export class HostDrivers {
  readonly #context: CnmContext;
  /** Two calls at a time would tell a plugin of the same host twice. */
  readonly #discoveries = new KeyedLock();

  constructor(context: CnmContext) {
    this.#context = context;
  }

  /** Finds a network driver. Throws DRIVER_NOT_FOUND and PLUGIN_UNREACHABLE. */
  network(name: string): Promise<Driver> {
    return findDriver(this.#context, name);
  }

  /** Finds an IPAM driver. Throws DRIVER_NOT_FOUND and PLUGIN_UNREACHABLE. */
  ipam(name: string): Promise<IpamDriver> {
    return findIpamDriver(this.#context, name);
  }

  /** Tells `drivers` of the cluster's hosts, by default all that were found. Tries all of them, and then throws their errors. */
  discover(
    hosts: readonly ClusterHost[],
    drivers: readonly Driver[] = [...this.#context.drivers.values()],
  ): Promise<void> {
    return runAll(
      "news of the cluster's hosts",
      drivers.map((driver) => () => this.#discoveries.run(driver.name, async () => driver.discover?.(hosts))),
    );
  }
}
