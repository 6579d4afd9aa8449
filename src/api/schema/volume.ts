import { z } from "zod";
import { StringMap, Time } from "./fields.ts";

/** The body of POST /v1/volumes. */
export const VolumeCreate = z
  .strictObject({
    Name: z.string(),
    Labels: StringMap.default({}),
    Options: StringMap.default({}).meta({
      description:
        "Mount options, as in Docker's `local` driver: type, device and o. By default, the volume is a plain directory.",
    }),
  })
  .meta({ id: "VolumeCreate" });
export type VolumeCreate = z.infer<typeof VolumeCreate>;

export const Volume = VolumeCreate.extend({
  Driver: z.literal("local"),
  CreatedAt: Time,
  Mountpoint: z.string().meta({ description: "Path to the volume on the host." }),
  UsedBy: z.array(z.string()).meta({ description: "Names of the containers that use the volume." }),
}).meta({ id: "Volume" });
export type Volume = z.infer<typeof Volume>;

/** Names of the pruned volumes. */
export const VolumeRemoval = z
  .strictObject({ VolumesDeleted: z.array(z.string()) })
  .meta({ id: "VolumeRemoval" });
export type VolumeRemoval = z.infer<typeof VolumeRemoval>;

export const ClusterVolume = z
  .strictObject({
    Name: z.string(),
    Labels: StringMap,
    Engine: z.string().meta({ description: "weft, docker or podman. Empty unless the volume is present." }),
    Status: z.enum(["present", "missing", "unknown", "directory"]).meta({
      description:
        "A bound volume is listed even if it is missing from its node or the node is unreachable. `directory` stands for a stack's relative bind mounts.",
    }),
    UsedBy: z.array(z.string()).meta({ description: "The containers that mount it, running or not." }),
    BoundTo: z
      .array(z.string())
      .meta({ description: "Task slots that the volume pins to this node, such as db.1." }),
    IsReleased: z
      .boolean()
      .optional()
      .meta({ description: "Set on the old copy of a moved or released volume." }),
  })
  .meta({ id: "ClusterVolume" });
export type ClusterVolume = z.infer<typeof ClusterVolume>;

/** Source and destination nodes for moving the tasks bound to a volume. */
export const VolumeReleaseRequest = z.strictObject({
  node: z.string().optional().meta({ description: "Required if the volume is bound on several nodes." }),
  to: z
    .string()
    .optional()
    .meta({ description: "Hostname of the node with the copy of the volume that tasks should use." }),
  force: z.boolean().optional(),
});
export type VolumeReleaseRequest = z.infer<typeof VolumeReleaseRequest>;

/** Result of unbinding a volume from a node so that its tasks can run elsewhere. */
export const VolumeRelease = z
  .strictObject({
    Node: z.string().meta({ description: "The node that the volume was bound to." }),
    Copies: z.array(z.string()).meta({ description: "The nodes with a copy that tasks can use now." }),
    Directory: z
      .string()
      .optional()
      .meta({ description: "The path on Node, if the volume is a stack's project directory." }),
    ReleasedCopies: z
      .array(z.string())
      .meta({ description: "The nodes with a released copy, which tasks avoid." }),
  })
  .meta({ id: "VolumeRelease" });
export type VolumeRelease = z.infer<typeof VolumeRelease>;

export const VolumeMoveRequest = z
  .strictObject({ Node: z.string().meta({ description: "A hostname or node ID." }) })
  .meta({ id: "VolumeMoveRequest" });

export const VolumeRemove = z
  .strictObject({
    Node: z.string().optional().meta({
      description:
        "A hostname or node ID. Default: this host or, with Release, the node that the volume is bound to.",
    }),
    Release: z.boolean().optional().meta({
      description:
        "Remove the volume and its bindings even if it holds a service's data. Requires a manager.",
    }),
  })
  .meta({ id: "VolumeRemove" });
export type VolumeRemove = z.infer<typeof VolumeRemove>;

export const VolumeMoveProgress = z
  .strictObject({
    State: z.enum(["moving", "done", "failed", "canceled"]),
    Message: z.string().meta({ description: "The current step, or why the move failed." }),
    Volumes: z.array(z.string()).meta({ description: "The volume and those that must move with it." }),
    Services: z.array(z.string()).meta({ description: "The services that mount them." }),
    From: z.string(),
    To: z.string(),
    Copy: z.strictObject({ Bytes: z.number(), TotalBytes: z.number() }).optional().meta({
      description: "The progress of the copy. Set while the services are stopping or down for the move.",
    }),
  })
  .meta({ id: "VolumeMoveProgress" });
export type VolumeMoveProgress = z.infer<typeof VolumeMoveProgress>;
