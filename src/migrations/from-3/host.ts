// Converts a host's own records from 1.0.0-rc.1. Every step leaves the records of 1.0.0-rc.2 as they are.

import { z } from "zod";
import { compact } from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import { AnyRecord, developmentBuild, recordsIn, renamed, rewrite } from "../records.ts";

/** Throws SCHEMA_TOO_OLD if the store predates 1.0.0-rc.1. */
export function migrateHost(transaction: Transaction): void {
  if (isDevelopmentBuild(transaction)) throw developmentBuild();
  rewrite(transaction, "networks/", AnyRecord, (network) => renamed(network, "answer", "driverState"));
  rewrite(transaction, "sandboxes/", AnyRecord, (sandbox) => renamed(sandbox, "machines", "configuredHosts"));
  rewrite(transaction, "endpoints/", Endpoint, (endpoint) => convertEndpoint(transaction, endpoint));
  convertEngineContainers(transaction);
  for (const [key, addresses] of recordsIn(transaction, "held-addresses/", AnyRecord)) {
    transaction.delete(key);
    transaction.put(key.replace("held-addresses/", "pool-addresses/"), addresses);
  }
}

/** A store has no record of the version that wrote it, so this looks for fields that were renamed before the release. */
function isDevelopmentBuild(store: StoreReader): boolean {
  const networks = recordsIn(store, "networks/", z.looseObject({ answer: AnyRecord.optional() }));
  return (
    networks.values().some(({ answer }) => answer?.ranksAdvertisedRoutes !== undefined) ||
    recordsIn(store, "journal/", AnyRecord)
      .values()
      .some((entry) => "former" in entry)
  );
}

const Endpoint = z.looseObject({
  state: z.string(),
  join: z.looseObject({ sandbox: z.string() }).optional(),
});

/**
 * 1.0.0-rc.1 had the states `creating`, `ready` and `deleting`, and kept the progress of a join or leave in `join`.
 * A join that a crash interrupted becomes a leave, as it did during that version's recovery.
 */
function convertEndpoint(store: StoreReader, endpoint: z.infer<typeof Endpoint>): AnyRecord {
  const { state, join: oldJoin, ...fields } = endpoint;
  if (!["creating", "ready", "deleting"].includes(state)) return endpoint;
  if (oldJoin === undefined) return { ...fields, state: state === "ready" ? "disconnected" : state };

  const { answer: result, leaving, published, ...settings } = oldJoin;
  const join = result === undefined ? undefined : { ...settings, result };
  const hasSandbox = store.get(`sandboxes/${oldJoin.sandbox}`) !== undefined;
  if (join !== undefined && hasSandbox && leaving === undefined && state !== "deleting")
    return { ...fields, join, state: state === "ready" ? "connected" : "connecting" };

  const isDeleted = state === "deleting" || (state === "creating" && join === undefined);
  const afterLeave = isDeleted ? "deleting" : "disconnected";
  return { ...fields, ...compact({ join, published }), state: "leaving", afterLeave };
}

const Container = z.looseObject({
  id: z.string(),
  config: z.looseObject({ Netns: z.string(), Labels: z.record(z.string(), z.string()) }),
  networks: z.array(AnyRecord),
});

const engineIdLabel = "engine.container-id";

/** Leaves the metadata of Docker's and Podman's containers to their sandboxes, which have all of it but the image. */
function convertEngineContainers(transaction: Transaction): void {
  rewrite(transaction, "own/containers/", Container, ({ engineImage, ...container }) => {
    const { id, config, networks, awaitsLabels } = container;
    const sandbox = recordsIn(transaction, `sandboxes/${id}`, AnyRecord).get(`sandboxes/${id}`);
    if (engineImage !== undefined && sandbox !== undefined)
      transaction.put(`sandboxes/${id}`, { ...sandbox, engineImage });

    const engineId = config.Labels[engineIdLabel];
    if (engineId === undefined || config.Netns === "" || config.Command !== undefined) return container;
    const Labels = awaitsLabels ? config.Labels : { [engineIdLabel]: engineId };
    return {
      ...container,
      name: id.slice(0, 12),
      config: { ...config, Name: "", Labels, Dns: [], Ports: [], Networks: [] },
      networks: networks.map(({ Aliases: _, ...endpoint }) => endpoint),
    };
  });
}
