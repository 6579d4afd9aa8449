// Schemas for ports in stored records. They are kept separate because the proxy thread and the CLI must not
// load zod, so other files in this directory import only the types.
import { z } from "zod";
import { AddressText, recordOf } from "../../core/store/index.ts";
import { portProtocols } from "./port-protocol.ts";

/** An inclusive range of port numbers. */
const PortRange = recordOf({
  first: z.number(),
  last: z.number(),
});
/** @experimental */
export type PortRange = z.infer<typeof PortRange>;

/** A request to publish one container port. */
export const PortSpec = recordOf({
  protocol: z.enum(portProtocols),
  /** The container port. */
  port: z.number(),
  /** The host address to bind. The default comes from the network's options. */
  hostAddress: AddressText.optional(),
  /** The host port, or a range to pick the first free port from. Defaults to an ephemeral port. */
  hostPorts: PortRange.optional(),
});
/** @experimental */
export type PortSpec = z.infer<typeof PortSpec>;

/** A published port: maps a host address and port to a container port. */
export const PortBinding = recordOf({
  protocol: z.enum(portProtocols),
  /** The host address. 0.0.0.0 and :: mean all addresses in that family. */
  hostAddress: AddressText,
  hostPort: z.number(),
  /** The container port. */
  port: z.number(),
});
export type PortBinding = z.infer<typeof PortBinding>;
