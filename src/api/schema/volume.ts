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

/** The description of a volume. */
export const Volume = VolumeCreate.extend({
  Driver: z.literal("local"),
  CreatedAt: Time,
  Mountpoint: z.string().meta({ description: "Where the host has its files." }),
  UsedBy: z.array(z.string()).meta({ description: "The names of the sandboxes that have it." }),
}).meta({ id: "Volume" });
export type Volume = z.infer<typeof Volume>;

/** What a request has removed. */
export const VolumeRemoval = z
  .strictObject({ VolumesDeleted: z.array(z.string()) })
  .meta({ id: "VolumeRemoval" });
export type VolumeRemoval = z.infer<typeof VolumeRemoval>;
