// 1.0.0-rc.1 didn't record where each replica last wrote. Without those records, nothing would pin a replica to its
// host directory, or refuse a deploy that leaves a volume behind.

import { z } from "zod";
import { compact } from "../../core/index.ts";
import type { Transaction } from "../../core/store/index.ts";
import { pathInKey, recordsIn } from "../records.ts";
import {
  type Holder,
  type Mount,
  persistentMounts,
  repositoryOf,
  type Service,
  sourceOf,
  storageOf,
  type Task,
} from "./services.ts";

const HolderRecord = z.object({ id: z.string(), hostname: z.string() });
const Binding = z.looseObject({ volume: z.string(), slot: z.number(), node: HolderRecord });
type Binding = z.infer<typeof Binding>;

/** One slot of a service. Slot 0 stands for all tasks of a global service. */
interface Replica {
  readonly service: Service;
  readonly slot: number;
  /** The tasks that were allowed to start, oldest first. */
  readonly tasks: readonly Task[];
  readonly bindings: readonly Binding[];
}

/** Writes the `replica-data` records, and dates each binding so that a restore can tell which of two is newer. */
export function deriveReplicaData(transaction: Transaction, services: readonly Service[]): void {
  const nodes = recordsIn(transaction, "nodes/", HolderRecord);
  for (const replica of services.flatMap((service) => replicasOf(transaction, service))) {
    const { service, slot, tasks, bindings } = replica;
    const { Name, Labels, Replicas } = service.spec;
    const changed = tasks.at(-1)?.created ?? service.updated;
    for (const binding of bindings)
      transaction.put(`volume-bindings/${Name}/${slot}/${binding.volume}`, { ...binding, changed });

    for (const mount of persistentMounts(service)) {
      const node = holderOf(replica, mount, nodes);
      if (node === undefined) continue;
      const source = sourceOf(mount, service, slot, node);
      if (source.includes("{{")) continue; // the managers can't locate it either
      const wasAlone = source.startsWith("/") && slot > 0 && Replicas === 1;
      transaction.put(`replica-data/${Name}/${slot}/${pathInKey(mount.Target)}`, {
        service: Name,
        slot,
        target: mount.Target,
        source,
        node,
        repository: repositoryOf(service),
        changed,
        ...compact({ project: mount.Project?.Volume, stack: Labels["weft.stack"] }),
        ...(wasAlone && { wasAlone }),
      });
    }
  }
}

function replicasOf(transaction: Transaction, service: Service): readonly Replica[] {
  const tasks = service.tasks.filter(({ spec, status }) => !spec.isHeld && status.state !== "rejected");
  const bindings = [...recordsIn(transaction, `volume-bindings/${service.spec.Name}/`, Binding).values()];
  const slots = new Set([...tasks, ...bindings].map(({ slot }) => slot));
  return Array.from(slots, (slot) => ({
    service,
    slot,
    tasks: tasks.filter((task) => task.slot === slot),
    bindings: bindings.filter((binding) => binding.slot === slot),
  }));
}

/** Returns the node that has a replica's data for one mount. A binding outranks the tasks, since it follows a move. */
function holderOf(
  { service, slot, tasks, bindings }: Replica,
  mount: Mount,
  nodes: ReadonlyMap<string, Holder>,
): Holder | undefined {
  const bound = bindings.find(
    ({ volume, node }) => volume === (mount.Project?.Volume ?? sourceOf(mount, service, slot, node)),
  );
  if (bound !== undefined && mount.Type === "volume") return bound.node;

  const writer = tasks.findLast((task) => (storageOf(task, mount) ?? "disposable") !== "disposable");
  if (writer === undefined) return undefined;
  const isReleased = slot > 0 && storageOf(writer, mount) === "local";
  return isReleased ? undefined : (bound?.node ?? nodes.get(`nodes/${writer.node}`));
}
