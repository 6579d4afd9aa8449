import { type Id, WeftError } from "../../../core/index.ts";
import type { CnmContext } from "../context/context.ts";
import type { EndpointRecord, NetworkRecord, SandboxRecord } from "./records.ts";

/** A connected endpoint with its network. */
export interface EndpointAttachment {
  readonly endpoint: EndpointRecord;
  readonly network: NetworkRecord;
}

/** Looks up a network. Throws NETWORK_NOT_FOUND if it is missing or being deleted. */
export function networkOf(context: CnmContext, id: Id): NetworkRecord {
  const network = context.tables.networks.get(id);
  if (network === undefined || network.state === "deleting")
    throw new WeftError("NETWORK_NOT_FOUND", `network ${id} not found`);
  return network;
}

/** Looks up an endpoint. Throws ENDPOINT_NOT_FOUND if it is missing or being deleted. */
export function endpointOf({ tables }: CnmContext, id: Id): EndpointRecord {
  const endpoint = tables.endpoints.get(id);
  if (endpoint === undefined || endpoint.state === "deleting")
    throw new WeftError("ENDPOINT_NOT_FOUND", `endpoint ${id} not found`);
  return endpoint;
}

/** Looks up a sandbox. Throws SANDBOX_NOT_FOUND if it is missing or being deleted. */
export function sandboxOf({ tables }: CnmContext, id: Id): SandboxRecord {
  const sandbox = tables.sandboxes.get(id);
  if (sandbox === undefined || sandbox.state === "deleting")
    throw new WeftError("SANDBOX_NOT_FOUND", `sandbox ${id} not found`);
  return sandbox;
}

/** Whether a container engine has yet to create the sandbox's namespace. */
export function awaitsNetns({ handover, externalIdentity }: SandboxRecord): boolean {
  return handover === true && externalIdentity === undefined;
}

/** Whether the network is in use on this host, by a sandbox, the routing mesh or host access. */
export function isOnHost({ tables }: Pick<CnmContext, "tables">, network: Id): boolean {
  if (tables.networks.get(network)?.meshAddresses !== undefined) return true;
  for (const id of tables.endpointsOf(network).values()) {
    const join = tables.endpoints.get(id)?.join;
    if (join?.result !== undefined && join.leaving !== true) return true;
  }
  return false;
}

/** Returns a sandbox's attachments in join order. */
export function attachmentsOf({ tables }: CnmContext, sandbox: Id): readonly EndpointAttachment[] {
  return tables.endpointsIn(sandbox).flatMap((endpoint) => {
    const network = tables.networks.get(endpoint.network);
    return network === undefined ? [] : [{ endpoint, network }];
  });
}
