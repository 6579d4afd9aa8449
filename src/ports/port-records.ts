// The parts of records that describe ports. They have a file of their own, because the proxies' thread and the command line must
// not load zod. So other files of this folder import only the types.
import { z } from "zod";
import { AddressText, recordOf } from "../store/index.ts";
import { portProtocols } from "./port-protocol.ts";

/** A range of port numbers, including both ends. */
const PortRange = recordOf({
  first: z.number(),
  last: z.number(),
});
export type PortRange = z.infer<typeof PortRange>;

/** A request to publish one port of a sandbox. */
export const PortSpec = recordOf({
  protocol: z.enum(portProtocols),
  /** The port in the sandbox. */
  port: z.number(),
  /** The host's address. If absent, the options of the network determine the addresses. */
  hostAddress: AddressText.optional(),
  /** The host's port, or a range from which the first free port is used. If absent, an ephemeral port is used. */
  hostPorts: PortRange.optional(),
});
export type PortSpec = z.infer<typeof PortSpec>;

/** A published port: an address and port of the host, and the port of the sandbox that they lead to. */
export const PortBinding = recordOf({
  protocol: z.enum(portProtocols),
  /** An address of the host. 0.0.0.0 and :: stand for all addresses of their family. */
  hostAddress: AddressText,
  hostPort: z.number(),
  /** The port in the sandbox. */
  port: z.number(),
});
export type PortBinding = z.infer<typeof PortBinding>;
