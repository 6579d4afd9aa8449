// A container's metadata (name, labels, DNS servers, ports and aliases) has one owner.
//
// weft's own containers outlive their sandboxes, so the container record is the owner. Each start builds a
// sandbox from it, and nothing edits that sandbox's metadata afterward.
//
// An engine's container exists only as long as its sandbox, and the engine can change its metadata at any
// time. Here the sandbox is the owner: the record is stored without the metadata, and is completed in memory.
// As an exception, the record keeps the labels that it was created with until the engine reports them all.

import { containerLabel } from "../api/index.ts";
import { compact, type Id, shortId } from "../core/index.ts";
import type { Sandbox } from "../network/cnm/index.ts";
import { isEngineOwned } from "./container-engine.ts";
import type { ContainerRecord } from "./container-record.ts";

/** Returns the part of a record to store. If an engine's sandbox is lost, the short ID serves as the name. */
export function storedPart(record: ContainerRecord): ContainerRecord {
  if (!isEngineOwned(record.config)) return record;
  const Labels = record.awaitsLabels ? record.config.Labels : engineIdLabel(record);
  return {
    ...record,
    name: shortId(record.id),
    config: { ...record.config, Name: "", Labels, Dns: [], Ports: [], Networks: [] },
    networks: record.networks.map(({ Aliases: _, ...endpoint }) => endpoint),
  };
}

/** Completes the record of an engine's container with its sandbox's metadata. Throws SANDBOX_NOT_FOUND. */
export function withMetadata(
  record: ContainerRecord,
  sandbox: Sandbox,
  networkName: (id: Id) => string | undefined,
): ContainerRecord {
  const { containerId: name, labels, dns, ports } = sandbox.info();
  const Labels =
    labels === undefined
      ? record.config.Labels
      : { ...labels.ofImage, ...labels.given, ...engineIdLabel(record) };
  const aliases = new Map(
    sandbox.endpoints().map((one) => [networkName(one.networkId), one.record().aliases]),
  );
  return {
    ...record,
    name,
    awaitsLabels: labels === undefined ? true : undefined,
    config: { ...record.config, Labels, Dns: [...dns], Ports: ports },
    networks: record.networks.map((one) => ({ ...one, Aliases: [...(aliases.get(one.Network) ?? [])] })),
  };
}

/** The label that identifies the container to its engine. It is needed before the other labels are known. */
function engineIdLabel({ config }: ContainerRecord): Record<string, string> {
  return compact({ [containerLabel]: config.Labels[containerLabel] });
}
