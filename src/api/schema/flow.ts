import { z } from "zod";
import { Time } from "./fields.ts";

/** Strings are length-limited because they come from other nodes. */
const Text = z.string().max(1000);
const Count = z.number().int().min(0);

/** The client or the server of a flow. */
export const FlowEnd = z
  .strictObject({
    Kind: z.enum(["container", "node", "external"]),
    Name: Text.meta({
      description: "Of an outside server, the name that the client has looked up. Otherwise its address.",
    }),
    Address: z
      .union([z.ipv4(), z.ipv6(), z.literal("")])
      .meta({ description: "After NAT. Empty for a name that was not looked up." }),
    Service: Text.optional(),
    Network: Text.optional().meta({ description: "Only a container has one." }),
  })
  .meta({ id: "FlowEnd" });
export type FlowEnd = z.infer<typeof FlowEnd>;

/** Aggregates connections from one client to one server port. Streamed counters are deltas. */
export const Flow = z
  .strictObject({
    Type: z.literal("flow"),
    Time: Time.max(30),
    Node: Text.meta({ description: "The node that has seen it." }),
    From: FlowEnd,
    To: FlowEnd,
    Protocol: Text.meta({
      description: "tcp, udp, sctp, icmp, or the protocol's number. dns stands for a lookup.",
    }),
    Port: Count.max(65_535).optional(),
    Verdict: z
      .enum(["allowed", "denied", "audited"])
      .meta({ description: "An audited flow passes, but a policy in the mode audit would deny it." }),
    Policies: z
      .array(Text)
      .max(20)
      .meta({ description: "Those that have decided. None if both ends are open." }),
    Reason: Text,
    Outdated: z.literal(true).optional().meta({ description: "Denied, but current policies allow it." }),
    Count: Count.meta({
      description: "The number of connections. Of a denied flow, the number of packets or queries.",
    }),
    Bytes: Count.optional().meta({
      description: "Of both directions. The kernel counts them only while somebody follows the flows.",
    }),
  })
  .meta({ id: "Flow" });
export type Flow = z.infer<typeof Flow>;

/** An item of GET /v1/flows. */
export const FlowReport = z
  .discriminatedUnion("Type", [
    Flow,
    z
      .strictObject({ Type: z.literal("lost"), Node: Text, Source: Text, Count })
      .meta({ description: "So many packets or flows of one source were over its limit." }),
    z
      .strictObject({ Type: z.literal("complete"), Node: Text })
      .meta({ description: "The node has told all that it knew at first." }),
    z
      .strictObject({ Type: z.literal("missing"), Node: Text, Reason: Text })
      .meta({ description: "Flows of this node are missing." }),
  ])
  .meta({ id: "FlowReport" });
export type FlowReport = z.infer<typeof FlowReport>;
