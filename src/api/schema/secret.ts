// Secrets and configs share these schemas. The difference is that config data can be read back.

import { z } from "zod";
import { StringMap, Time } from "./fields.ts";

/** Body of POST /v1/secrets and POST /v1/configs. */
export const SecretCreate = z
  .strictObject({
    Name: z.string(),
    Labels: StringMap.default({}),
    Data: z
      .string()
      .meta({ description: "Base64-encoded data, up to 500 KiB for a secret or 1000 KiB for a config." }),
  })
  .meta({ id: "SecretCreate" });
export type SecretCreate = z.infer<typeof SecretCreate>;

/** A stored secret or config. */
export const Secret = z
  .strictObject({
    Id: z.string().meta({ description: "Each version has its own ID." }),
    Name: z.string(),
    Version: z
      .number()
      .int()
      .meta({ description: "Starts at 1 and increases each time a deployment changes the data." }),
    Created: Time,
    Labels: StringMap,
    UsedBy: z.array(z.string()).meta({ description: "Names of the services that use it." }),
    Data: z.string().optional().meta({
      description: "Base64-encoded data. Returned only for configs, and omitted in list responses.",
    }),
  })
  .meta({ id: "Secret" });
export type Secret = z.infer<typeof Secret>;

const UnixId = z
  .number()
  .int()
  .min(0)
  .max(2 ** 31 - 1)
  .default(0);

/** Labels a config that holds a {@link FileBundle}. The value is the path in the Compose project. */
export const bundleLabel = "weft.mount";

/** A file or directory tree, stored in a config as JSON. Directories precede their contents. */
export const FileBundle = z
  .array(
    z.strictObject({
      /** Empty for the root. */
      Path: z
        .string()
        .max(4096)
        .refine((path) => !path.split("/").includes(".."), "must not contain .."),
      Mode: z.number().int().min(0).max(0o777),
      Uid: UnixId,
      Gid: UnixId,
      /** Base64. Absent for a directory. */
      Data: z.string().optional(),
    }),
  )
  .max(10_000);
export type FileBundle = z.infer<typeof FileBundle>;

/** Mounts a secret or config as a read-only file in each task. */
export const SecretReference = z
  .strictObject({
    Name: z.string(),
    Id: z.string().optional().meta({ description: "Selects a version. Default: the latest." }),
    Target: z.string().default("").meta({
      description:
        "File path in the container. Relative paths resolve against /run/secrets for secrets and / for configs. Default: Name.",
    }),
    Uid: UnixId,
    Gid: UnixId,
    Mode: z.number().int().min(0).max(0o777).default(0o444),
    Bundle: z.literal(true).optional().meta({
      description:
        "The data is a file or directory that weft stack deploy uploaded, with its own owners and modes.",
    }),
  })
  .meta({ id: "SecretReference" });
export type SecretReference = z.infer<typeof SecretReference>;
