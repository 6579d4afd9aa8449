// Format 5 has one record for each copy of each piece of storage, in place of four tables.

import { z } from "zod";
import type { Transaction } from "../../core/store/index.ts";
import type { FormatMigration } from "../migration.ts";
import { AnyRecord, recordsIn, rewrite } from "../records.ts";
import { Binding, migrateStorage, ReplicaData, recordsFrom, systemDirectory } from "./storage.ts";

const Mount = z.looseObject({ Source: z.string(), Target: z.string() });
const Spec = z.looseObject({
  Name: z.string(),
  Mode: z.string(),
  Failover: z.string().optional(),
  Container: z.looseObject({ Command: z.looseObject({ Mounts: z.array(Mount) }) }),
});
const Service = z.looseObject({ id: z.string(), spec: Spec });
const Task = z.looseObject({ service: z.string(), spec: AnyRecord, status: AnyRecord });

export const from4: FormatMigration = {
  from: 4,

  host(transaction) {
    const Saved = z.object({ Bindings: z.array(Binding), Data: z.array(ReplicaData) });
    rewrite(transaction, "own/services/storage/", Saved, ({ Bindings, Data }) => ({
      Records: [...recordsFrom(Bindings, Data).values()],
    }));
  },

  cluster(transaction) {
    const services = [...recordsIn(transaction, "services/", Service).values()];
    const unpinned = services.filter(({ spec }) => spec.Failover === "auto").map(({ spec }) => spec.Name);
    migrateStorage(transaction, { unpinned });
    migrateTasks(transaction, new Map(services.map(({ id, spec }) => [id, spec])));
    rewrite(transaction, "services/", Service, (service) => ({
      ...service,
      spec: withAnonymous(service.spec),
    }));
  },

  replica(transaction) {
    // A node has only its own tasks, and now gets only its own storage records.
    const [task] = recordsIn(transaction, "tasks/", z.object({ node: z.string() })).values();
    migrateStorage(transaction, { onlyNode: task?.node ?? "" });
    migrateTasks(transaction, new Map());
  },
};

/**
 * A running task is told that its anonymous volumes belong to its slot, so that its node keeps them. A node has no
 * `specs`, and may see the task end before it hears from a manager, so it assumes that the task is not a job's.
 */
function migrateTasks(transaction: Transaction, specs: ReadonlyMap<string, z.infer<typeof Spec>>): void {
  rewrite(transaction, "tasks/", Task, (task) => {
    const { movedFrom: _, sharing, ...spec } = task.spec;
    const { hasImageVolume: __, ...status } = task.status;
    const isLive = spec.desiredState === "running" || status.state === "running";
    const service = isLive ? specs.get(task.service) : undefined;
    return {
      ...task,
      status,
      spec: {
        ...spec,
        ...(sharing === "anyone" && { sharing }),
        ...(isLive && !spec.isOneOff && !service?.Mode.endsWith("-job") && { keepsVolumes: true }),
        ...(service?.Failover === "auto" && { failover: "auto" }),
      },
    };
  });
}

/**
 * The Compose loader used to name anonymous volumes. The node now derives the same name, so an unchanged file must
 * not look like a change.
 */
function withAnonymous(spec: z.infer<typeof Spec>): z.infer<typeof Spec> {
  const { Name, Container } = spec;
  const Mounts = Container.Command.Mounts.map((mount) => {
    const path = mount.Target.slice(1).replace(/[^\w.]/g, (char) => (char === "/" ? "-" : "--"));
    const isNamed = mount.Source === `${Name}.anonymous.${path}` && !mount.Target.endsWith("/");
    if (!isNamed || systemDirectory.test(mount.Target)) return mount;
    const { Volume: _, ...anonymous } = mount;
    return { ...anonymous, Source: "" };
  });
  return { ...spec, Container: { ...Container, Command: { ...Container.Command, Mounts } } };
}
