import { z } from "zod";

/** Protocol of a trace probe. A probe without a port is an ICMP echo request. */
export const ProbeProtocol = z.enum(["tcp", "udp", "icmp"]);
export type ProbeProtocol = z.infer<typeof ProbeProtocol>;

/** Body of POST /v1/trace. */
export const TraceRequest = z
  .strictObject({
    From: z.string().min(1).max(400).meta({
      description:
        "A container of any engine, a service, a task or a node. CONTAINER@NODE names a container's node too.",
    }),
    To: z.string().min(1).max(253).meta({ description: "A name or an address." }),
    Port: z
      .number()
      .int()
      .min(1)
      .max(65_535)
      .optional()
      .meta({ description: "Without it, the probe is a ping." }),
    Protocol: z.enum(["tcp", "udp"]).default("tcp"),
    IPv6: z
      .boolean()
      .default(false)
      .meta({ description: "Whether to take a name's IPv6 addresses, although it has IPv4." }),
    Size: z
      .number()
      .int()
      .min(100)
      .max(65_000)
      .optional()
      .meta({ description: "If a small probe is answered, a packet of so many bytes follows." }),
    Verbose: z
      .boolean()
      .default(false)
      .meta({ description: "Whether the hops list each rule that has matched." }),
  })
  .meta({ id: "TraceRequest" });
export type TraceRequest = z.infer<typeof TraceRequest>;

/** Why a probe got no reply. Each cause is explained in docs/guides/troubleshooting.md. */
export const TraceCause = z
  .enum([
    ...["unknown-name", "no-shared-network", "dead-name-server"],
    ...["no-route", "no-free-port", "missing-address", "foreign-source", "unused-address", "stale-mac"],
    ...["no-task", "missing-vip", "missing-mesh-rules"],
    ...["policy", "isolated", "unpublished-port", "firewall", "legacy-firewall", "conntrack-full"],
    ...["forwarding-off", "reverse-path", "no-masquerade", "link-down", "qdisc", "mtu"],
    ...["missing-entry", "unknown-peer", "tunnel-down", "missing-ipsec", "underlay"],
    ...["no-listener", "full-queue", "refused", "not-seen"],
  ] as const)
  .meta({ id: "TraceCause" });
export type TraceCause = z.infer<typeof TraceCause>;

/** One hop on the forward or return path. */
export const TraceHop = z
  .strictObject({
    Node: z.string(),
    Namespace: z.string().meta({ description: "The name of a container, or of the node itself." }),
    Direction: z.enum(["forward", "return"]),
    Step: z.enum([
      ...[
        "name",
        "sent",
        "VIP",
        "mesh",
        "NAT",
        "bridge",
        "policy",
        "route",
        "tunnel",
        "proxy",
        "listener",
        "arrived",
      ],
      ...["dropped", "lost", "not seen"],
    ] as const),
    Text: z.string(),
    Rules: z
      .array(z.string())
      .meta({ description: "With Verbose, the rules that have matched since the hop before." }),
  })
  .meta({ id: "TraceHop" });
export type TraceHop = z.infer<typeof TraceHop>;

/** The path that a probe took, and the diagnosis. */
export const Trace = z
  .strictObject({
    Reachable: z.boolean(),
    Cause: TraceCause.optional().meta({ description: "Absent if the target is reachable." }),
    Verdict: z.string(),
    Advice: z.string().meta({ description: "What to do. Empty if there is nothing to do." }),
    Hops: z.array(TraceHop),
    OtherFindings: z.array(z.string()),
    Evidence: z.unknown().optional().meta({
      description:
        "With Verbose, what the verdict was made from, for a report of a wrong one. Its form may change.",
    }),
  })
  .meta({ id: "Trace" });
export type Trace = z.infer<typeof Trace>;
