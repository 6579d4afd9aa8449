import type { Id, IpAddress } from "../../core/index.ts";
import { type Container, digestsOf, selects } from "../../policy/index.ts";
import type { EndpointRecord, SandboxRecord } from "../records/records.ts";

/** A local or remote container on a network. */
export interface Member extends Container {
  /** The endpoint ID. */
  readonly id: Id;
  readonly name: string;
  readonly addresses: readonly IpAddress[];
  /** Set for a container on this host. */
  readonly local?: { readonly endpoint: EndpointRecord; readonly sandbox: SandboxRecord };
  /** Set for a container on another host. */
  readonly node?: Id;
}

/** A container on this host. */
export type LocalMember = Member & Required<Pick<Member, "local">>;

/** Returns the service that a task container belongs to: the name prefix that matches its labels. */
export function serviceOf({ name, labels }: Member): string | undefined {
  const beginnings = [...name.matchAll(/\./g)].map(({ index }) => name.slice(0, index));
  return beginnings.find((service) => selects(digestsOf({ service }), labels));
}
