import type { Id } from "../../../../core/index.ts";
import type { ResourceObject } from "../../../../linux/reconciler/index.ts";
import type { PortProxy, PublishedPort } from "../../../ports/index.ts";

/** The reconciler's type name for host port reservations. */
export const portsType = "host-ports";

/** A sandbox's published ports, or a single routing mesh port. */
export interface PortsSpec extends Pick<PortProxy, "keepsConnections"> {
  /** The sandbox ID, or the name of the routing mesh port. */
  readonly holder: Id;
  readonly forwards: readonly PublishedPort[];
}

/** Returns a reconciler object that reserves host ports and proxies any traffic NAT can't handle. */
export function reservedPorts(spec: PortsSpec): ResourceObject {
  return { kind: "resource", type: portsType, id: spec.holder, spec, within: [] };
}
