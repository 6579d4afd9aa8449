// The node RPCs that trace an outside client. See application/inbound.ts.

import { z } from "zod";
import { listOf, nodeMethod, StatusMessage } from "../../../cluster/index.ts";
import type { IpAddress, Prefix } from "../../../core/index.ts";
import { AddressText, IdText } from "../../../core/store/index.ts";
import { limits, NodeReport, Port } from "./evidence.ts";

/** The traffic that an inbound trace follows on one node. */
export interface InboundFilter {
  readonly protocol: "tcp" | "udp";
  /** Without a client, every address outside of the `internal` prefixes matches. They must not overlap. */
  readonly client?: IpAddress | undefined;
  readonly internal: readonly Prefix[];
  /** The server's ports before and after NAT. Unset if they are unknown. */
  readonly ports?: readonly number[] | undefined;
}

/** A connection that reached a node at `address`. `isAcked` means that the client completed the TCP handshake. */
const Attempt = z.object({
  client: AddressText,
  clientPort: Port,
  address: AddressText,
  isAcked: z.boolean(),
});
export type Attempt = z.infer<typeof Attempt>;

/** A container or service that publishes the traced port. `port` is its target. */
const Publication = z.object({
  owner: StatusMessage,
  protocol: StatusMessage,
  hostAddress: AddressText.optional(),
  port: Port,
});
export type Publication = z.infer<typeof Publication>;

/** RPC that traces a port on a node for as long as the call lasts. The first item means that tracing is active. */
export const watchInboundRpc = nodeMethod({
  name: "watch-inbound",
  body: z.object({
    id: IdText,
    client: AddressText.optional(),
    protocol: z.enum(["tcp", "udp"]),
    port: Port,
    timeoutMs: z.number(),
  }),
  item: z.object({ published: listOf(Publication, limits.items), attempts: listOf(Attempt, limits.probes) }),
});
export type InboundWatch = z.infer<typeof watchInboundRpc.body>;

/** RPC that returns a node's report on the attempts. Each attempt's index is its probe number. */
export const reportInboundRpc = nodeMethod({
  name: "report-inbound",
  body: z.object({ id: IdText, attempts: z.array(Attempt).readonly(), isVerbose: z.boolean() }),
  item: NodeReport,
});
