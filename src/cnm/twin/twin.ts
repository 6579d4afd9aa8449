import {
  hostNetns,
  type Identity,
  identityOf,
  type KernelObject,
  type Operation,
} from "../../kernel/index.ts";
import { ephemeralSettings, HostPorts, MemoryPortProxies, MemoryPortSockets } from "../../ports/index.ts";
import type { HeldHandler } from "../../reconciler/index.ts";
import { MemoryStore } from "../../store/index.ts";
import type { CnmContext } from "../context.ts";
import type { ControllerParts } from "../controller-options.ts";
import { portHandler, portsType } from "../published-ports/port-holder.ts";
import { dryRunDriver, dryRunIpamDriver, dryRunOverlay, dryRunPlugins } from "./twin-drivers.ts";
import { DryRunKernel, dryRunFacts } from "./twin-host.ts";

/** A kernel change simulated by a dry run. */
export interface TwinStep {
  readonly step: "create" | "change" | "delete";
  readonly identity: Identity;
  /** The object after the change, or before deletion. Objects deleted with their parent get no step. */
  readonly object: KernelObject;
  /** The previous value, for a `change` step. */
  readonly former?: KernelObject;
}

/** Dependencies for a dry-run controller: in-memory copies of the store, kernel state and ports. */
export interface TwinParts {
  readonly parts: ControllerParts;
  /** Returns the kernel changes simulated since {@link begin}. */
  steps(): readonly TwinStep[];
  /** Starts recording steps. */
  begin(): void;
}

/** Builds the dependencies for a dry run without modifying the original controller. */
export async function twinParts(parts: ControllerParts, context: CnmContext): Promise<TwinParts> {
  const objects = believedObjects(context);
  const entries = [...context.store.range("")];
  const kernel = new DryRunKernel(parts.facts, objects);
  const ownLinks = objects.flatMap((object) =>
    object.kind === "link" && object.netns === hostNetns && object.spec.type !== "adopted"
      ? [object.name]
      : [],
  );
  const facts = dryRunFacts(parts.facts, kernel, new Set(ownLinks));
  kernel.addForeignChains(
    context.otherFirewalls.chains.map(({ family, table, chain, acceptIn }) => ({
      netns: hostNetns,
      family,
      table,
      chain: acceptIn ?? chain,
    })),
  );
  const store = new MemoryStore();
  await store.transact((transaction) => {
    for (const { key, value } of entries) transaction.put(key, value);
  });
  const sockets = parts.observePorts?.(parts.hostPorts.bindings) ?? new MemoryPortSockets();
  const settings = () => ephemeralSettings((key) => facts.sysctl(key));
  const hostPorts = new HostPorts({ sockets, settings, last: parts.hostPorts.last });
  let done = 0;
  return {
    parts: {
      ...parts,
      store,
      kernel,
      facts,
      held: parts.held.map((handler) =>
        handler.type === portsType ? portHandler(hostPorts, new MemoryPortProxies()) : noopHandler(handler),
      ),
      hostPorts,
      drivers: parts.drivers.map((one) =>
        typeof one === "string" || !one.capabilities.imperative ? one : dryRunDriver(one),
      ),
      overlay: parts.overlay && dryRunOverlay(parts.overlay),
      ipamDrivers: parts.ipamDrivers.map(dryRunIpamDriver),
      plugins: parts.plugins && dryRunPlugins(parts.plugins),
      selfRepair: false,
      onClose: [() => hostPorts.close(), () => store.close()],
      onPurge: [],
      threads: {},
      hearLookups: undefined,
      subscribe: () => {},
    },
    begin: () => {
      done = kernel.operations.length;
    },
    steps: () => kernel.operations.slice(done).map(stepOf),
  };
}

function believedObjects({ reconciler: { belief } }: CnmContext): readonly KernelObject[] {
  return [...belief.identities()].flatMap((identity) => {
    const object = belief.get(identity);
    return object === undefined || object.kind === "held" ? [] : [object];
  });
}

function noopHandler({ type, rank }: HeldHandler): HeldHandler {
  const nothing = async () => {};
  return { type, rank, acquire: nothing, change: nothing, release: nothing };
}

function stepOf(operation: Operation): TwinStep {
  const { op, object } = operation;
  const step = { step: op, identity: identityOf(object), object };
  return operation.op === "change" ? { ...step, former: operation.former } : step;
}
