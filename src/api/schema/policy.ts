import { z } from "zod";
import { Policy } from "../../network/policy-rules/index.ts";
import { Flow } from "./flow.ts";

/** The body of POST /v1/policies. */
export const PolicyApply = z
  .strictObject({
    Policies: z.array(Policy).min(1).meta({
      description:
        "Each policy replaces any existing policy with the same name. Other policies are unchanged.",
    }),
    DryRun: z.boolean().default(false).meta({
      description: "List the open connections that would be dropped, without applying the policies.",
    }),
  })
  .meta({ id: "PolicyApply" });
export type PolicyApply = z.infer<typeof PolicyApply>;

/** The body of POST /v1/policy-removals. */
export const PolicyRemove = z
  .strictObject({ Names: z.array(z.string()).min(1) })
  .meta({ id: "PolicyRemove" });
export type PolicyRemove = z.infer<typeof PolicyRemove>;

/** A warning about one field of a policy. Clients can use the path to find the field in the source file. */
export const PolicyWarning = z
  .strictObject({
    Policy: z.string(),
    Path: z
      .string()
      .meta({ description: "The dot-separated path to the field, such as `ingress.0.from.1`." }),
    Message: z.string(),
  })
  .meta({ id: "PolicyWarning" });
export type PolicyWarning = z.infer<typeof PolicyWarning>;

/** Result of applying or removing policies. */
export const PolicyReport = z
  .strictObject({
    Changes: z.array(
      z.strictObject({ Name: z.string(), Action: z.enum(["created", "updated", "unchanged", "removed"]) }),
    ),
    FieldWarnings: z.array(PolicyWarning),
    Warnings: z.array(z.string()).meta({ description: "Warnings that are not about a specific field." }),
    UnreachableNodes: z.array(z.strictObject({ Node: z.string(), Reason: z.string() })).meta({
      description:
        "Nodes that may still be enforcing the previous policies. All other nodes enforce the new ones.",
    }),
    DroppedFlows: z
      .array(Flow)
      .meta({ description: "With DryRun, the open connections that would be dropped." }),
  })
  .meta({ id: "PolicyReport" });
export type PolicyReport = z.infer<typeof PolicyReport>;

export const PolicyInfo = z
  .strictObject({
    Name: z.string(),
    Scope: z.enum(["local", "swarm"]).meta({
      description:
        "Whether the policy is local to this host or cluster-wide. Matches the scope of its network.",
    }),
    Stack: z.string().optional(),
    HasNetwork: z.boolean().meta({
      description:
        "Whether the network exists. A policy outlives its network and applies to any new network with the same name and scope.",
    }),
    Spec: Policy,
  })
  .meta({ id: "PolicyInfo" });
export type PolicyInfo = z.infer<typeof PolicyInfo>;

/** A network's reachability matrix under the current policies. */
export const PolicyMatrix = z
  .strictObject({
    Groups: z
      .array(
        z.strictObject({
          Kind: z.enum(["containers", "addresses", "name", "external"]),
          Members: z.array(z.string()),
        }),
      )
      .meta({
        description:
          "Groups whose members are treated identically by the policies. A service name represents all of its tasks.",
      }),
    Ports: z.array(z.array(z.array(z.string()).nullable())).meta({
      description:
        'Allowed ports, with a row per source group and a column per destination group. ["all"] includes ping. null if no policy applies.',
    }),
    Warnings: z.array(z.string()),
  })
  .meta({ id: "PolicyMatrix" });
export type PolicyMatrix = z.infer<typeof PolicyMatrix>;
