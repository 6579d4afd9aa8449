import type { Id, IpAddress } from "../../core/index.ts";
import { type Container, digestsOf, selects } from "../../policy/index.ts";
import type { EndpointRecord, SandboxRecord } from "../records/records.ts";

/** A container on a network, of this host or of another one. */
export interface Member extends Container {
  /** The id of its endpoint. */
  readonly id: Id;
  readonly name: string;
  readonly addresses: readonly IpAddress[];
  /** Set for a container of this host. */
  readonly local?: { readonly endpoint: EndpointRecord; readonly sandbox: SandboxRecord };
  /** Set for a container of another host. */
  readonly node?: Id;
}

/** A container of this host. */
export type LocalMember = Member & Required<Pick<Member, "local">>;

/** Returns the service whose task a container is. A task's name begins with that of its service, and its labels confirm it. */
export function serviceOf({ name, labels }: Member): string | undefined {
  const beginnings = [...name.matchAll(/\./g)].map(({ index }) => name.slice(0, index));
  return beginnings.find((service) => selects(digestsOf({ service }), labels));
}
