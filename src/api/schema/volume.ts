import { z } from "zod";
import { StringMap, Time } from "./fields.ts";

/** The body of POST /v1/volumes. */
export const VolumeCreate = z
  .strictObject({
    Name: z.string(),
    Labels: StringMap.default({}),
    Options: StringMap.default({}).meta({
      description:
        "What to mount, as with Docker's driver `local`: type, device and o. Default: a directory.",
    }),
  })
  .meta({ id: "VolumeCreate" });
export type VolumeCreate = z.infer<typeof VolumeCreate>;

export const Volume = VolumeCreate.extend({
  Driver: z.literal("local"),
  CreatedAt: Time,
  Mountpoint: z.string().meta({ description: "Where the host has its files." }),
  UsedBy: z.array(z.string()).meta({ description: "The names of the sandboxes that have it." }),
}).meta({ id: "Volume" });
export type Volume = z.infer<typeof Volume>;

/** Names of the pruned volumes. */
export const VolumeRemoval = z
  .strictObject({ VolumesDeleted: z.array(z.string()) })
  .meta({ id: "VolumeRemoval" });
export type VolumeRemoval = z.infer<typeof VolumeRemoval>;

/** A volume on a cluster node. */
export const ClusterVolume = z
  .strictObject({
    Name: z.string(),
    Labels: StringMap,
    Engine: z.string().meta({ description: "weft, docker or podman. Empty unless the volume is present." }),
    Status: z
      .enum(["present", "missing", "unknown"])
      .meta({ description: "A bound volume is listed even if its node has lost it or does not respond." }),
    UsedBy: z.array(z.string()).meta({ description: "The containers that mount it, running or not." }),
    BoundTo: z.array(z.string()).meta({ description: "The slots that it keeps on this node, such as db.1." }),
  })
  .meta({ id: "ClusterVolume" });
export type ClusterVolume = z.infer<typeof ClusterVolume>;

/** Source and destination nodes for moving the tasks bound to a volume. */
export const VolumeMove = z.strictObject({
  node: z.string().optional().meta({ description: "Required if the volume is bound on several nodes." }),
  to: z
    .string()
    .optional()
    .meta({ description: "The hostname of the node whose copy the tasks use from now on." }),
});
export type VolumeMove = z.infer<typeof VolumeMove>;

/** The result of releasing a volume's binding. */
export const VolumeRelease = z
  .strictObject({
    Node: z.string().meta({ description: "The node that the volume was bound to." }),
    Copies: z.array(z.string()).meta({ description: "The nodes with a copy that tasks can use now." }),
    ReleasedCopies: z
      .array(z.string())
      .meta({ description: "The nodes with a released copy, which tasks avoid." }),
  })
  .meta({ id: "VolumeRelease" });
export type VolumeRelease = z.infer<typeof VolumeRelease>;
