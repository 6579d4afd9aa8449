import { z } from "zod";
import { argLimits, checkNames, type FindingCode } from "../status/checks.ts";
import { NodeRole } from "./cluster.ts";
import { Time } from "./fields.ts";

export const Version = z
  .strictObject({
    Version: z.string(),
    ApiVersion: z.literal("1"),
    KernelVersion: z.string(),
    NodeVersion: z.string(),
    Arch: z.string(),
  })
  .meta({ id: "Version" });
export type Version = z.infer<typeof Version>;

/** Summary information about the daemon and its host. */
export const Info = z
  .strictObject({
    Name: z
      .string()
      .meta({ description: "Hostname shown in flows and traces. In a cluster, this is the node name." }),
    Pid: z.number().int(),
    RootDir: z.string(),
    RunDir: z.string(),
    Networks: z.number().int(),
    Containers: z.number().int(),
    ContainersRunning: z.number().int(),
    StartedAt: Time,
    MemoryBytes: z.number().int().meta({ description: "The daemon's resident memory in bytes." }),
    StoreRevision: z.number().int(),
    NodeId: z.string().optional().meta({ description: "Node ID, if the host is part of a cluster." }),
    NodeRole: NodeRole.optional(),
    Nodes: z.number().int().optional().meta({ description: "The number of nodes in the host's cluster." }),
  })
  .meta({ id: "Info" });
export type Info = z.infer<typeof Info>;

/** A difference between the host's actual and desired state. */
export const DriftItem = z
  .strictObject({
    Drift: z.enum(["missing", "changed", "left-over", "interface-gone", "port-taken"]),
    Object: z.string(),
    UsedBy: z.array(z.string()).meta({
      description:
        "Resources that use the object, such as `network front` or `web on front`. Empty for host-wide objects.",
    }),
    EndpointIDs: z.array(z.string()).optional().meta({ description: "The endpoints that use the object." }),
    Expected: z.unknown().optional(),
    Found: z.unknown().optional(),
  })
  .meta({ id: "DriftItem" });
export type DriftItem = z.infer<typeof DriftItem>;

/** Result of repairing the host: which resources were fixed and which could not be. */
export const RepairReport = z
  .strictObject({
    Repaired: z.array(z.string()),
    Unrepaired: z.array(z.strictObject({ Resource: z.string(), Error: z.string() })),
  })
  .meta({ id: "RepairReport" });
export type RepairReport = z.infer<typeof RepairReport>;

const ArgText = z.string().max(argLimits.characters);

/** The result of one check. `Reason` is its cause, and `Args` are its facts. */
export const Finding = z
  .strictObject({
    Code: z.enum(Object.keys(checkNames) as FindingCode[]), // Object.keys() widens the keys to string
    Reason: z.string().max(100).meta({ description: "Stable outcome code, such as `egress/no-carrier`." }),
    Args: z
      .record(ArgText, z.union([ArgText, z.number(), z.boolean(), z.array(ArgText).max(argLimits.items)]))
      .meta({ description: "The values behind Found and Advice. Long strings and lists are truncated." }),
    Subject: z.string().meta({ description: "What was checked, such as a network name. May be empty." }),
    Check: z.string(),
    Level: z.enum(["ok", "note", "warning", "problem"]),
    Certainty: z.enum(["observed", "predicted", "suspected"]).meta({
      description: "Whether weft saw it happen, derived it from the configuration, or only has signs of it.",
    }),
    Since: Time.optional().meta({ description: "When it began, if the check can tell." }),
    Found: z.string(),
    Advice: z.string().meta({ description: "Suggested action. Empty if none is needed." }),
  })
  .meta({ id: "Finding" });
export type Finding = z.infer<typeof Finding>;

/** An entry in the list of problems: a warning, a problem, or the note that a deploy is running. */
export const Problem = Finding.extend({
  Since: Time.meta({ description: "When it began, or else when the daemon first noticed it." }),
  Nodes: z.array(z.string()).meta({ description: "The nodes that report it." }),
  Services: z.array(z.string()).meta({ description: "The services that it is about." }),
}).meta({ id: "Problem" });
export type Problem = z.infer<typeof Problem>;

/** An entry in the host or cluster event log. */
export const Event = z
  .strictObject({
    Id: z.string().meta({ description: "Pass this as `since` to resume from the next event." }),
    Time,
    Type: z.enum(["network", "policy", "container", "host", "daemon", "node", "service", "task", "cluster"]),
    Action: z.string(),
    Actor: z.strictObject({ Id: z.string(), Name: z.string(), Attributes: z.record(z.string(), z.string()) }),
  })
  .meta({ id: "Event" });
export type Event = z.infer<typeof Event>;

/** Body of POST /v1/plan: the request to dry-run. */
export const PlanRequest = z
  .strictObject({
    Method: z.enum(["POST", "DELETE"]),
    Path: z
      .string()
      .meta({ description: "Request path and query string, such as /v1/networks/web?force=true" }),
    Body: z.unknown().optional(),
  })
  .meta({ id: "PlanRequest" });
export type PlanRequest = z.infer<typeof PlanRequest>;

/** Result of a dry run: the kernel changes that the request would make, and its response. */
export const Plan = z
  .strictObject({
    Status: z.number().int().meta({ description: "The HTTP status code that the request would return." }),
    Response: z.unknown(),
    Steps: z.array(
      z.strictObject({
        Step: z.enum(["create", "change", "delete", "start", "signal"]),
        Object: z.string(),
        Value: z.unknown().optional(),
      }),
    ),
  })
  .meta({ id: "Plan" });
export type Plan = z.infer<typeof Plan>;

export const OpenApiDocument = z.record(z.string(), z.unknown());
export type OpenApiDocument = z.infer<typeof OpenApiDocument>;
