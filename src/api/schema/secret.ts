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
      .meta({ description: "In base64. Up to 500 KiB for a secret, and 1000 KiB for a config." }),
  })
  .meta({ id: "SecretCreate" });
export type SecretCreate = z.infer<typeof SecretCreate>;

/** A stored secret or config. */
export const Secret = z
  .strictObject({
    Id: z.string().meta({ description: "Each version has its own id." }),
    Name: z.string(),
    Version: z
      .number()
      .int()
      .meta({ description: "Counts from 1. A deployment with other data adds a version." }),
    Created: Time,
    Labels: StringMap,
    UsedBy: z.array(z.string()).meta({ description: "The names of the services that have it." }),
    Data: z.string().optional().meta({ description: "In base64. Only for a config, and not in lists." }),
  })
  .meta({ id: "Secret" });
export type Secret = z.infer<typeof Secret>;

const UnixId = z
  .number()
  .int()
  .min(0)
  .max(2 ** 31 - 1)
  .default(0);

/** Mounts a secret or config as a read-only file in each task. */
export const SecretReference = z
  .strictObject({
    Name: z.string(),
    Id: z.string().optional().meta({ description: "Selects a version. Default: the latest." }),
    Target: z.string().default("").meta({
      description: "The file. Default: Name. A relative path begins in /run/secrets, and for a config in /.",
    }),
    Uid: UnixId,
    Gid: UnixId,
    Mode: z.number().int().min(0).max(0o777).default(0o444),
  })
  .meta({ id: "SecretReference" });
export type SecretReference = z.infer<typeof SecretReference>;
