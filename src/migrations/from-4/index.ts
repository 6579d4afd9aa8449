// Format 5 has one record for each copy of each piece of storage, in place of four tables. WireGuard has phases,
// and stacks have a history.

import { z } from "zod";
import { deepEqual } from "../../core/index.ts";
import type { Transaction } from "../../core/store/index.ts";
import type { FormatMigration } from "../migration.ts";
import { AnyRecord, recordsIn, rewrite } from "../records.ts";
import { migrateDeploys } from "./deploys.ts";
import { markMessages } from "./messages.ts";
import { addStackNames } from "./stack-names.ts";
import { Binding, migrateStorage, ReplicaData, recordsFrom, systemDirectory } from "./storage.ts";
import { addWireguardPhase, dropEtcdAddress } from "./wireguard.ts";

const Mount = z.looseObject({ Source: z.string(), Target: z.string() });
const Spec = z.looseObject({
  Name: z.string(),
  Labels: z.record(z.string(), z.string()),
  Mode: z.string(),
  Replicas: z.number(),
  Update: z.looseObject({ Order: z.string().optional() }),
  Failover: z.string().optional(),
  Container: z.looseObject({ Command: z.looseObject({ Mounts: z.array(Mount) }) }),
});
const WithSpec = z.looseObject({ spec: Spec });
const Service = WithSpec.extend({ id: z.string(), previous: WithSpec.optional() });
const LastDeploy = z.looseObject({ services: z.array(z.looseObject({ before: Spec.optional() })) });
const Task = z.looseObject({ service: z.string(), spec: AnyRecord, status: AnyRecord });

export const from4: FormatMigration = {
  from: 4,

  host(transaction) {
    const Saved = z.object({ Bindings: z.array(Binding), Data: z.array(ReplicaData) });
    rewrite(transaction, "own/services/storage/", Saved, ({ Bindings, Data }) => ({
      Records: [...recordsFrom(Bindings, Data).values()],
    }));
    dropEtcdAddress(transaction);
  },

  cluster(transaction) {
    const services = [...recordsIn(transaction, "services/", Service).values()];
    const unpinned = services.filter(({ spec }) => spec.Failover === "auto").map(({ spec }) => spec.Name);
    migrateStorage(transaction, { unpinned });
    migrateTasks(transaction, new Map(services.map(({ id, spec }) => [id, spec])));
    migrateSpecs(transaction);
    migrateDeploys(transaction);
    addStackNames(transaction);
    markMessages(transaction);
    addWireguardPhase(transaction);
  },

  replica(transaction) {
    // A node now gets only its own storage records. Its tasks say which node it is. Without any, it keeps all records
    // until a manager sends its own, because it saves those to correct a restored backup.
    const [task] = recordsIn(transaction, "tasks/", z.object({ node: z.string() })).values();
    migrateStorage(transaction, { onlyNode: task?.node });
    migrateTasks(transaction, new Map());
    addWireguardPhase(transaction);
  },
};

/**
 * A running task is told that its anonymous volumes belong to its slot, so that its node keeps them. A node has no
 * `specs`, and may see the task end before it hears from a manager, so it assumes that the task is not a job's.
 */
function migrateTasks(transaction: Transaction, specs: ReadonlyMap<string, z.infer<typeof Spec>>): void {
  rewrite(transaction, "tasks/", Task, (task) => {
    const { movedFrom: _, sharing, mustListen, ...spec } = task.spec;
    const { hasImageVolume: __, ...status } = task.status;
    const isLive = spec.desiredState === "running" || status.state === "running";
    const service = isLive ? specs.get(task.service) : undefined;
    return {
      ...task,
      status,
      spec: {
        ...spec,
        ...(sharing === "anyone" && { sharing }),
        ...(mustListen !== undefined && { mustListen: true }),
        ...(isLive && !spec.isOneOff && !service?.Mode.endsWith("-job") && { keepsVolumes: true }),
        ...(service?.Failover === "auto" && { failover: "auto" }),
      },
    };
  });
}

/** Migrates every stored spec, including those that a rollback would apply. */
function migrateSpecs(transaction: Transaction): void {
  const migrated = (record: z.infer<typeof WithSpec>) => ({ ...record, spec: withAnonymous(record.spec) });
  rewrite(transaction, "services/", Service, (service) => ({
    ...migrated(service),
    ...(service.previous && { previous: migrated(service.previous) }),
  }));
  rewrite(transaction, "last-deploys/", LastDeploy, (deploy) => ({
    ...deploy,
    services: deploy.services.map((one) =>
      one.before ? { ...one, before: withAnonymous(one.before) } : one,
    ),
  }));
}

/**
 * The Compose loader used to name a single replica's anonymous volumes. The node now derives the same name, so an
 * unchanged file must not look like a change. A volume keeps its name if a task would otherwise start without it: once
 * several tasks share it, or in a system directory.
 */
function withAnonymous(spec: z.infer<typeof Spec>): z.infer<typeof Spec> {
  const { Name, Labels, Mode, Replicas, Update, Container } = spec;
  if (Mode !== "replicated" || Replicas > 1 || Update.Order === "start-first") return spec;
  const loaderSettings = { Options: {}, Labels: { "weft.stack": Labels["weft.stack"] } };
  const Mounts = Container.Command.Mounts.map((mount) => {
    const { Volume, ...anonymous } = mount;
    const path = mount.Target.slice(1).replace(/[^\w.]/g, (char) => (char === "/" ? "-" : "--"));
    const isNamed = mount.Source === `${Name}.anonymous.${path}` && deepEqual(Volume, loaderSettings);
    // For other paths, the node would derive another name or none.
    const keepsName = /^[ -~]*$/.test(mount.Target) && !systemDirectory.test(mount.Target);
    return isNamed && keepsName ? { ...anonymous, Source: "" } : mount;
  });
  return { ...spec, Container: { ...Container, Command: { ...Container.Command, Mounts } } };
}
