import type { Clock, IpAddress, Random } from "../core/index.ts";
import type { NameLookup } from "../dns/index.ts";
import type { Driver, DriverOptions, OverlayFacts } from "../drivers/index.ts";
import type { HostFacts } from "../facts/index.ts";
import type { AddressPoolConfig, IpamDriver } from "../ipam/index.ts";
import type { Kernel } from "../kernel/index.ts";
import type { HostPorts, PortBinding, PortSockets } from "../ports/index.ts";
import type { HeldHandler } from "../reconciler/index.ts";
import type { Store } from "../store/index.ts";
import type { ControllerEvent } from "./context.ts";
import type { ThreadStats } from "./metrics/stats.ts";
import type { EngineFolders } from "./networks/engine-files.ts";
import type { PluginDrivers } from "./plugin-drivers.ts";

/** The names of the drivers that are part of weft. */
export const nativeDriverNames = ["bridge", "macvlan", "ipvlan", "host", "null"] as const;

/** The name of a native driver. */
export type NativeDriverName = (typeof nativeDriverNames)[number];

/** The settings of a native driver. There are none yet. */
export type NativeDriverSettings = Readonly<Record<string, never>>;

/** The options of {@link Controller.open}. */
export interface ControllerOptions {
  /**
   * Absolute path of the controller's folder. It is created with mode 0700. Only one controller can use it at a time.
   */
  readonly root: string;
  /** The native drivers to use. Default: all. */
  readonly drivers?: { readonly [Name in NativeDriverName]?: NativeDriverSettings };
  /** Additional network drivers of the embedding program. */
  readonly extraDrivers?: readonly Driver[];
  /** Additional IPAM drivers of the embedding program, besides `default` and `null`. */
  readonly extraIpamDrivers?: readonly IpamDriver[];
  /**
   * The pools that subnets are chosen from. Default: the 31 networks that Docker uses (moby:
   * daemon/libnetwork/ipamutils/utils.go).
   */
  readonly defaultAddressPools?: readonly AddressPoolConfig[];
  /**
   * Default driver options by driver name. They do not apply to the predefined networks, nor to networks with
   * `configFrom`.
   */
  readonly defaultNetworkOptions?: Readonly<Record<string, DriverOptions>>;
  /**
   * The host's addresses that replace `host-gateway` in a sandbox's extra hosts. Default: the gateway addresses of the
   * network `bridge`.
   */
  readonly hostGatewayAddresses?: readonly string[];
  /** Name servers that sandboxes use besides the host's. The subnets that weft chooses avoid them. */
  readonly nameservers?: readonly string[];
  /** Path of the network namespace to use as the host. Default: the namespace of this process. */
  readonly hostNetns?: string;
  /** Whether to repair weft's objects automatically when another program changes them. Default: true. */
  readonly selfRepair?: boolean;
  /**
   * Whether to leave `bridge-nf-call-iptables` unchanged. Default: false. If br_netfilter is loaded and no other
   * firewall filters forwarded packets, weft turns the setting off while it has networks. Frames between sandboxes of
   * one network then skip the IP rules.
   */
  readonly keepBridgeNetfilter?: boolean;
  /** Where to write files by which container engines find the networks. Default: nowhere. */
  readonly engineFolders?: EngineFolders;
  /** Path of the host's resolv.conf. Default: `/etc/resolv.conf`. */
  readonly resolvConf?: string;
  /** Receives the controller's events, including those during the opening. */
  readonly onEvent?: (event: ControllerEvent) => void;
}

/**
 * The parts that a controller is built from. {@link ControllerOptions} create the real ones; tests use parts in memory.
 */
export interface ControllerParts {
  readonly root: string;
  readonly hostNetnsPath: string;
  readonly store: Store;
  readonly kernel: Kernel;
  readonly facts: HostFacts;
  readonly held: readonly HeldHandler[];
  /** Reserves the host's ports for the published ports of sandboxes. */
  readonly hostPorts: HostPorts;
  /**
   * Returns sockets for a dry run. They report the ports that other programs use, and bind nothing. `own` are the
   * controller's bindings.
   */
  readonly observePorts?: (own: readonly PortBinding[]) => PortSockets;
  readonly drivers: readonly (Driver | NativeDriverName)[];
  /** What this host is in a cluster. Without it, there is no driver `overlay`. */
  readonly overlay?: OverlayFacts | undefined;
  readonly ipamDrivers: readonly IpamDriver[];
  /** Where drivers that are in neither list come from. Without it, there are no others. */
  readonly plugins?: PluginDrivers | undefined;
  readonly defaultAddressPools: readonly AddressPoolConfig[];
  readonly defaultNetworkOptions?: Readonly<Record<string, DriverOptions>>;
  readonly hostGatewayAddresses?: readonly IpAddress[];
  readonly nameservers?: readonly IpAddress[];
  readonly hostId: string;
  /** Whether to repair weft's objects automatically. */
  readonly selfRepair: boolean;
  readonly keepBridgeNetfilter: boolean;
  readonly engineFolders?: EngineFolders | undefined;
  readonly clock: Clock;
  readonly random: Random;
  /** Functions to call, in this order, after everything else was closed. A failure does not stop the others. */
  readonly onClose: readonly (() => unknown)[];
  /** Functions that remove the parts' own files and mounts from the host during a purge. */
  readonly onPurge: readonly (() => unknown)[];
  /** Returns the figures of the worker threads. */
  readonly threads?: ThreadStats;
  /** Called once with the function that hears which names restricted sandboxes look up. */
  readonly hearLookups?: ((listener: (lookup: NameLookup) => Promise<void>) => void) | undefined;
  /** Called once with the listener for the parts' own events. */
  readonly subscribe?: (listener: (event: ControllerEvent) => void) => void;
}
