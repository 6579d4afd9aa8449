import type { Id, IpAddress } from "../../../../core/index.ts";
import { digestsOf, type PolicyContainer, selects } from "../../../policy-rules/index.ts";
import type { EndpointRecord, SandboxRecord } from "../../records/records.ts";

/** A local or remote container on a network. */
export interface NetworkMember extends PolicyContainer {
  /** The endpoint ID. */
  readonly id: Id;
  readonly name: string;
  readonly addresses: readonly IpAddress[];
  /** When the container got its addresses (Unix time in ms). Unset if an older release connected it. */
  readonly since?: number | undefined;
  /** Set while the container's host is unresponsive. */
  readonly silent?: true | undefined;
  /** Set for a container on this host. */
  readonly local?: { readonly endpoint: EndpointRecord; readonly sandbox: SandboxRecord };
  /** Set for a container on another host. */
  readonly node?: Id;
}

/** A container on this host. */
export type LocalMember = NetworkMember & Required<Pick<NetworkMember, "local">>;

/**
 * Returns the name of the service that a task container belongs to. It is derived from the container's name
 * and verified against the container's labels.
 */
export function serviceOf({ name, labels }: NetworkMember): string | undefined {
  const prefixes = [...name.matchAll(/\./g)].map(({ index }) => name.slice(0, index));
  return prefixes.find((service) => selects(digestsOf({ service }), labels));
}
