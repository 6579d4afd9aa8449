import { z } from "zod";

/** Protocol of a trace probe. A probe without a port is an ICMP echo request. */
export const ProbeProtocol = z.enum(["tcp", "udp", "icmp"]);
export type ProbeProtocol = z.infer<typeof ProbeProtocol>;

/** An HTTP GET request that a trace sends once the connection works. */
export const TraceHttp = z.strictObject({
  Path: z
    .string()
    .regex(/^\/[!-~]{0,2000}$/)
    .meta({ description: "URL-encoded path and query." }),
  TLS: z.boolean(),
  Insecure: z.boolean().optional().meta({ description: "Skip certificate verification." }),
});

/** Time spent in each completed phase of an HTTP request, in ms. */
export const TraceTimings = z
  .strictObject({
    DNS: z.number(),
    Connect: z.number(),
    TLS: z.number(),
    FirstByte: z.number(),
    Body: z.number(),
  })
  .partial();
export type TraceTimings = z.infer<typeof TraceTimings>;

/** Body of POST /v1/trace. */
export const TraceRequest = z
  .strictObject({
    From: z.string().max(400).default("").meta({
      description:
        "Source container (any engine), service, task or node. Use CONTAINER@NODE to specify the container's node. If omitted, the node requests To itself, and if that fails, also traces the service that serves it.",
    }),
    To: z.string().min(1).max(253).optional().meta({
      description:
        "Destination name or IP address. If omitted, checks the source as a whole, with one GET request to each replica that serves HTTP.",
    }),
    Port: z
      .number()
      .int()
      .min(1)
      .max(65_535)
      .optional()
      .meta({ description: "Destination port. If omitted, the trace sends a ping." }),
    Protocol: z.enum(["tcp", "udp"]).default("tcp"),
    IPv6: z
      .boolean()
      .default(false)
      .meta({ description: "Use IPv6 even if the name also resolves to an IPv4 address." }),
    Size: z.number().int().min(100).max(65_000).optional().meta({
      description:
        "Size of the large probes in bytes. Defaults to the largest packet that the source would send.",
    }),
    Http: TraceHttp.optional().meta({ description: "Also send an HTTP GET request. Requires a TCP port." }),
    WaitSeconds: z.number().int().min(1).max(600).optional().meta({
      description: "Without To, how long to wait for the source to fail if it hasn't recently.",
    }),
    Verbose: z.boolean().default(false).meta({ description: "Include the matching rules for each hop." }),
  })
  .meta({ id: "TraceRequest" });
export type TraceRequest = z.infer<typeof TraceRequest>;

/** Why a connection fails. Each cause is explained in docs/reference/diagnostics.md. */
export const TraceCause = z
  .enum([
    ...["unknown-name", "dns-error", "no-shared-network", "policy", "firewall", "no-route", "underlay"],
    ...["no-task", "no-listener", "not-accepting", "packet-loss", "mtu", "tls", "http"],
    ...["app-failing", "nothing-received", "drift", "other", "not-seen"],
  ] as const)
  .meta({ id: "TraceCause" });
export type TraceCause = z.infer<typeof TraceCause>;

/** One hop on the forward or return path. */
export const TraceHop = z
  .strictObject({
    Node: z.string(),
    Namespace: z.string().meta({ description: "Container name, or the node name for the host namespace." }),
    Direction: z.enum(["forward", "return"]),
    Step: z.enum([
      ...[
        "name",
        "sent",
        "received",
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
      .meta({ description: "With Verbose, the rules matched since the previous hop." }),
  })
  .meta({ id: "TraceHop" });
export type TraceHop = z.infer<typeof TraceHop>;

/** The path that a probe took, and the diagnosis. */
export const Trace = z
  .strictObject({
    Reachable: z.boolean(),
    Cause: TraceCause.optional().meta({ description: "Absent if the target is reachable." }),
    Verdict: z.string(),
    Advice: z.string().meta({ description: "Suggested action. Empty if none is needed." }),
    Hops: z.array(TraceHop),
    OtherFindings: z.array(z.string()),
    Verified: z.array(z.string()).optional().meta({ description: "The checks that passed." }),
    Unverified: z
      .array(z.string())
      .optional()
      .meta({ description: "What could not be checked, and why. These are not failures." }),
    Timings: TraceTimings.optional().meta({ description: "With Http, the duration of each phase in ms." }),
    Evidence: z.unknown().optional().meta({
      description:
        "With Verbose, the raw data behind the verdict, for use in bug reports. The format may change.",
    }),
  })
  .meta({ id: "Trace" });
export type Trace = z.infer<typeof Trace>;

/** Body of POST /v1/trace/inbound. */
export const InboundTraceRequest = z
  .strictObject({
    Client: z.string().max(45).optional().meta({
      description: "The client's IP address. If omitted, the first clients outside the cluster are followed.",
    }),
    To: TraceRequest.shape.To.optional().meta({
      description: "The name or address that the client connects to. All nodes are watched regardless.",
    }),
    Port: z.number().int().min(1).max(65_535),
    Protocol: TraceRequest.shape.Protocol,
    Http: TraceHttp.optional().meta({
      description: "If the client's connection works, the node that it reached also sends this request.",
    }),
    WaitSeconds: z
      .number()
      .int()
      .min(1)
      .max(600)
      .default(60)
      .meta({ description: "How long to wait for the client." }),
    Verbose: TraceRequest.shape.Verbose,
  })
  .meta({ id: "InboundTraceRequest" });
export type InboundTraceRequest = z.infer<typeof InboundTraceRequest>;

/** One line of an inbound trace. The first has `Watching`, and the last has `Trace`. */
export const InboundTraceProgress = z
  .strictObject({
    Watching: z
      .array(z.string())
      .optional()
      .meta({ description: "The nodes that are ready for the client to connect." }),
    Trace: Trace.optional(),
  })
  .meta({ id: "InboundTraceProgress" });
export type InboundTraceProgress = z.infer<typeof InboundTraceProgress>;
