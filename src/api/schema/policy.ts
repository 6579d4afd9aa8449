import { z } from "zod";
import { Policy } from "../../network/policy-rules/index.ts";
import { Flow } from "./flow.ts";

/** The body of POST /v1/policies. */
export const PolicyApply = z
  .strictObject({
    Policies: z
      .array(Policy)
      .min(1)
      .meta({ description: "Each replaces the policy with its name. Other policies stay." }),
    DryRun: z
      .boolean()
      .default(false)
      .meta({ description: "Change nothing, and list the open connections that the change would cut." }),
  })
  .meta({ id: "PolicyApply" });
export type PolicyApply = z.infer<typeof PolicyApply>;

/** The body of POST /v1/policy-removals. */
export const PolicyRemove = z
  .strictObject({ Names: z.array(z.string()).min(1) })
  .meta({ id: "PolicyRemove" });
export type PolicyRemove = z.infer<typeof PolicyRemove>;

/** Result of applying or removing policies. */
export const PolicyReport = z
  .strictObject({
    Changes: z.array(
      z.strictObject({ Name: z.string(), Action: z.enum(["created", "updated", "unchanged", "removed"]) }),
    ),
    Warnings: z
      .array(z.string())
      .meta({ description: "One about a place in a policy begins as `policy db: ingress.0.from.1: `." }),
    UnreachableNodes: z.array(z.strictObject({ Node: z.string(), Reason: z.string() })).meta({
      description: "The nodes that may still enforce the former policies. All others enforce the new ones.",
    }),
    DroppedFlows: z
      .array(Flow)
      .meta({ description: "With DryRun, the open connections that the change would cut." }),
  })
  .meta({ id: "PolicyReport" });
export type PolicyReport = z.infer<typeof PolicyReport>;

/** A stored policy and its metadata. */
export const PolicyInfo = z
  .strictObject({
    Name: z.string(),
    Scope: z
      .enum(["local", "swarm"])
      .meta({ description: "Whether it belongs to this host or to the cluster, as its network does." }),
    Stack: z.string().optional(),
    HasNetwork: z.boolean().meta({
      description:
        "A policy outlasts its network, and holds again for a new one with the same name and scope.",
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
          "The policies say the same about all members of a group. A service's name stands for its tasks.",
      }),
    Ports: z.array(z.array(z.array(z.string()).nullable())).meta({
      description:
        'A row for each group as the client, and in it the open ports of each group. ["all"] includes ping. Null where no policy has a say.',
    }),
    Warnings: z.array(z.string()),
  })
  .meta({ id: "PolicyMatrix" });
export type PolicyMatrix = z.infer<typeof PolicyMatrix>;
