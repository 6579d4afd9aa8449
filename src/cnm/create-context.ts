import { type Events, KeyedBatches, KeyedLock } from "../core/index.ts";
import { asIpamDriver, type BuiltinAllocator, NullAllocator } from "../ipam/index.ts";
import { type Changes, type Journal, Reconciler } from "../reconciler/index.ts";
import { StaleFlows } from "./balancing/stale-flows.ts";
import { type CnmContext, type ControllerEvent, nameOfOwner } from "./context.ts";
import type { ControllerParts } from "./controller-options.ts";
import { driversOf } from "./drivers.ts";
import { Background, Operations } from "./operations.ts";
import { policyChanges } from "./policies/policy-plans.ts";
import { newPolicyState } from "./policies/policy-state.ts";
import { LazyStore } from "./records/lazy-store.ts";
import { RootPaths } from "./records/root-folder.ts";
import { Tables } from "./records/tables.ts";

/** Builds a controller's context. Events go to `listeners` with owner IDs replaced by names. */
export function createContext(
  parts: ControllerParts,
  journal: Journal,
  allocator: BuiltinAllocator,
  listeners: Events<ControllerEvent>,
): CnmContext {
  const paths = new RootPaths(parts.root);
  const { netnsFolder, fileFolder } = paths;
  const reconciler = new Reconciler({
    kernel: parts.kernel,
    journal,
    held: parts.held,
    netnsFolder,
    fileFolder,
    consequences: (changes): Changes => policyChanges(context, changes),
  });
  const tables = new Tables();
  const events: CnmContext["events"] = {
    emit: (event) =>
      listeners.emit(
        "what" in event && event.event !== "repaired"
          ? { ...event, what: nameOfOwner({ tables }, event.what) }
          : event,
      ),
  };
  const builtin = [asIpamDriver(allocator), asIpamDriver(new NullAllocator())];
  reconciler.events.subscribe((event) => {
    if (event.event === "effect-failed")
      events.emit({ event: "effect-failed", what: event.effect.effect, error: event.error });
    else for (const error of event.errors) events.emit({ event: "removal-failed", what: "host", error });
  });
  const context: CnmContext = {
    store: new LazyStore(parts.store, parts.clock, (error) =>
      events.emit({ event: "write-failed", what: "store", error }),
    ),
    tables,
    reconciler,
    drivers: driversOf(parts, tables, journal),
    ipamDrivers: new Map([...builtin, ...parts.ipamDrivers].map((driver) => [driver.name, driver])),
    plugins: parts.plugins,
    cluster: parts.overlay,
    poolUsage: (driver, poolId) => (driver === "default" ? allocator.poolStatus(poolId) : undefined),
    facts: parts.facts,
    paths,
    clock: parts.clock,
    random: parts.random,
    events,
    locks: new KeyedLock(),
    operations: new Operations(parts.clock),
    background: new Background((what, error) => events.emit({ event: "removal-failed", what, error })),
    otherFirewalls: {
      chains: [],
      uplinkBridges: [],
      idleBridgeNetfilter: [],
      owners: new Set(),
      refused: new Set(),
    },
    keepBridgeNetfilter: parts.keepBridgeNetfilter,
    engineFolders: parts.engineFolders ?? {},
    defaultNetworkOptions: parts.defaultNetworkOptions ?? {},
    hostGatewayAddresses: parts.hostGatewayAddresses ?? [],
    otherMachines: () => [...(parts.nameservers ?? []), ...(parts.overlay?.tunnelEnds()?.all ?? [])],
    hostPorts: parts.hostPorts,
    lostPorts: new Map(),
    staleFlows: new StaleFlows(),
    backendChanges: new KeyedBatches(),
    policyState: newPolicyState(),
    reservations: new Map(),
  };
  return context;
}
