import { type Driver, RemoteDriver } from "../drivers/index.ts";
import { type IpamDriver, RemoteIpamDriver } from "../ipam/index.ts";
import { Plugin, type PluginOptions } from "../plugin-client/index.ts";

/** Drivers provided by external plugins, discovered on first use. */
export interface PluginDrivers {
  /** Returns a plugin's network driver, whether or not the plugin is running. */
  driver(name: string): Driver;
  /** Returns a plugin's IPAM driver, whether or not the plugin is running. */
  ipamDriver(name: string): IpamDriver;
}

/** Returns drivers backed by Docker plugins. */
export function dockerPlugins(options: PluginOptions): PluginDrivers {
  return {
    driver: (name) => new RemoteDriver(new Plugin(name, options)),
    ipamDriver: (name) => new RemoteIpamDriver(new Plugin(name, options)),
  };
}
