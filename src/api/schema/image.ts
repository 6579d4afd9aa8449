import { z } from "zod";
import { HealthCheck } from "./container.ts";
import { StringMap, Time } from "./fields.ts";

/** Registry credentials. */
export const AuthConfig = z
  .strictObject({
    Registry: z
      .string()
      .meta({ description: "Registry host and optional port. Use docker.io for Docker Hub." }),
    Username: z.string().max(1000),
    Password: z.string().max(20_000),
  })
  .meta({ id: "AuthConfig" });
export type AuthConfig = z.infer<typeof AuthConfig>;

/** Registry credentials and digest pinning options for service images. */
export const RegistryAccess = z
  .strictObject({
    AuthConfigs: z
      .array(AuthConfig)
      .default([])
      .meta({ description: "Registry credentials that the manager uses to resolve image digests." }),
    WithRegistryAuth: z.boolean().default(false).meta({
      description:
        "Store the credentials as secrets on the managers so that nodes can use them to pull task images.",
    }),
    Resolve: z.enum(["always", "changed", "never"]).optional().meta({
      description:
        "When to pin the image tag to a digest. changed: only when the service's image changes. Default: always, except that a deploy keeps the digest of a service with storage.",
    }),
  })
  .meta({ id: "RegistryAccess" });
export type RegistryAccess = z.infer<typeof RegistryAccess>;

/** The body of POST /v1/cluster/images/source. */
export const LocalImage = z
  .strictObject({
    Name: z.string(),
    Id: z.string(),
    Origin: z.enum(["local", "unknown"]).meta({
      description: "local: the image was built, loaded or retagged. unknown: it may have been pulled.",
    }),
    AuthConfig: AuthConfig.optional(),
  })
  .meta({ id: "LocalImage" });
export type LocalImage = z.infer<typeof LocalImage>;

/** Whether to upload a {@link LocalImage}, and whether a registry has its tag. */
export const ImageSource = z
  .object({ Ship: z.boolean(), InRegistry: z.boolean(), Warnings: z.array(z.string()) })
  .meta({ id: "ImageSource" });
export type ImageSource = z.infer<typeof ImageSource>;

export const Sha256Digest = z.string().regex(/^sha256:[0-9a-f]{64}$/);

/** The digests of an image's uncompressed layers, base layer first. */
export const LayerDigests = z.array(Sha256Digest).max(256);

/** The body of POST /v1/cluster/images/lookup. */
export const ImageLookup = z.strictObject({ Layers: LayerDigests }).meta({ id: "ImageLookup" });
export type ImageLookup = z.infer<typeof ImageLookup>;

/** What a manager already has of an image. */
export const StoredContent = z
  .object({
    Layers: z.array(z.object({ Digest: z.string(), Size: z.number() })).meta({
      description: "The layers that are stored, with their compressed sizes in bytes.",
    }),
    Configs: z.array(z.string()).meta({
      description: "The config of each complete image that consists of exactly the requested layers.",
    }),
  })
  .meta({ id: "StoredContent" });
export type StoredContent = z.infer<typeof StoredContent>;

/** The body of POST /v1/images/pull. */
export const ImagePull = z
  .strictObject({
    Name: z.string(),
    AuthConfig: AuthConfig.optional().meta({
      description: "Default: the credentials of the user running the daemon.",
    }),
    IfMissing: z.boolean().default(false).meta({
      description: "Skip the registry if the image already exists locally, in weft or Docker.",
    }),
  })
  .meta({ id: "ImagePull" });
export type ImagePull = z.infer<typeof ImagePull>;

/** A pull progress update. The final one has either `Id` or `Error`. */
export const PullProgress = z
  .strictObject({
    Step: z.string(),
    Bytes: z.number().int().meta({ description: "Bytes downloaded so far." }),
    Id: z.string().optional().meta({ description: "Image ID." }),
    Error: z.string().optional(),
  })
  .meta({ id: "PullProgress" });
export type PullProgress = z.infer<typeof PullProgress>;

const ArchivePath = z.string().startsWith("/").meta({ description: "A file on the daemon's host." });

/** Body of POST /v1/images/import. The archive contains a root filesystem. */
export const ImageImport = z
  .strictObject({ Path: ArchivePath, Name: z.string() })
  .meta({ id: "ImageImport" });
export type ImageImport = z.infer<typeof ImageImport>;

/** Body of POST /v1/images/load. Accepts `docker save` and OCI image layout archives. */
export const ImageLoad = z.strictObject({ Path: ArchivePath }).meta({ id: "ImageLoad" });
export type ImageLoad = z.infer<typeof ImageLoad>;

export const Image = z
  .strictObject({
    Id: z.string(),
    RepoTags: z.array(z.string()),
    RepoDigests: z.array(z.string()),
    PulledAs: z.string().optional().meta({
      description:
        "The reference that a task used to pull the image. Only images pulled by tasks are garbage-collected.",
    }),
    Created: Time,
    Size: z
      .number()
      .int()
      .meta({ description: "Total size of all layers in bytes, including layers shared with other images." }),
    Architecture: z.string(),
    Config: z.strictObject({
      User: z.string(),
      Env: z.array(z.string()),
      Entrypoint: z.array(z.string()),
      Cmd: z.array(z.string()),
      WorkingDir: z.string(),
      StopSignal: z.string(),
      Volumes: z.array(z.string()),
      ExposedPorts: z.array(z.string()),
      Labels: StringMap,
      Health: HealthCheck.optional(),
    }),
    Layers: z.array(z.string()).meta({ description: "Layer IDs, base layer first." }),
  })
  .meta({ id: "Image" });
export type Image = z.infer<typeof Image>;

/** Result of removing or pruning images. */
export const ImageRemoval = z
  .strictObject({
    Untagged: z.array(z.string()),
    Deleted: z.array(z.string()).meta({ description: "IDs of the deleted images." }),
  })
  .meta({ id: "ImageRemoval" });
export type ImageRemoval = z.infer<typeof ImageRemoval>;
