import { resolve } from "node:path";
import { z } from "zod";
import { HealthCheck, Image } from "../api/index.ts";
import { compact, timeText } from "../core/index.ts";
import { mergeExposed, parseExposedRange } from "../ports/index.ts";
import { isReservedPath } from "../runtime/index.ts";
import { arrayOf, IdText, recordOf, Table } from "../store/index.ts";
import { shortName } from "./registry/index.ts";

/** An image of this host. */
const ImageRecord = recordOf({
  /** The digest of its configuration. */
  id: IdText,
  /** Full names, each with a tag or with a digest. No two images have the same name. */
  names: arrayOf(z.string()),
  /** When it was built, in ms since 1970. */
  created: z.number(),
  /** Bytes of all layers. */
  size: z.number(),
  /** By Go's names, such as amd64. */
  architecture: z.string(),
  config: Image.shape.Config,
  /** The ids of the layers in the LayerStore, the top layer first. */
  layers: arrayOf(IdText),
  /** The id that the image has in the host's Docker, if it is a copy from there. */
  dockerId: z.string().optional(),
  /** The reference by which a task pulled the image. Only such images are garbage-collected. */
  pulledAs: z.string().optional(),
});
export type ImageRecord = z.infer<typeof ImageRecord>;

/** The images by their ids. */
export const imageTable = new Table("image", ImageRecord);

/** Returns the description of an image. */
export function imageView({
  id,
  names,
  created,
  size,
  architecture,
  config,
  layers,
  pulledAs,
}: ImageRecord): Image {
  return {
    Id: id,
    RepoTags: names.filter(isTag).map(shortName),
    RepoDigests: names.filter((name) => !isTag(name)).map(shortName),
    ...compact({ PulledAs: pulledAs }),
    Created: timeText(created),
    Size: size,
    Architecture: architecture,
    Config: config,
    Layers: layers.toReversed(),
  };
}

/** Whether a full name has a tag, and no digest. */
export function isTag(name: string): boolean {
  return !name.includes("@");
}

const maxItems = 1024;

/** Converts nanoseconds to seconds, from 1 s to a day. Zero and invalid values select the default. */
const Duration = z
  .number()
  .positive()
  .transform((ns) => Math.min(Math.max(ns / 1e9, 1), 86_400))
  .optional()
  .catch(undefined);

/** Reads the field `Healthcheck` of an image's configuration (github.com/moby/docker-image-spec). Never throws. */
export const ImageHealth = z
  .object({
    Test: z.array(z.string()).max(maxItems).nullish(),
    Interval: Duration,
    Timeout: Duration,
    StartPeriod: Duration,
    StartInterval: Duration,
    Retries: z.int().min(1).optional().catch(undefined),
  })
  .nullish()
  .catch(undefined)
  .transform((check) => {
    if (!check) return undefined;
    const { Test, ...fields } = check;
    const [form, ...words] = Test ?? [];
    const Args = form === "CMD-SHELL" ? ["/bin/sh", "-c", ...words] : words;
    return HealthCheck.parse(compact({ Args, ...fields }));
  });

const maxVolumes = 128;
/** PATH_MAX. */
const maxTextLength = 4096;

const Text = z
  .string()
  .max(maxTextLength)
  .nullish()
  .transform((text) => text ?? "");
const Texts = z
  .array(z.string())
  .max(maxItems)
  .nullish()
  .transform((texts) => texts ?? []);
const Keys = z
  .record(z.string().max(maxTextLength), z.unknown())
  .nullish()
  .transform((members) => Object.keys(members ?? {}));

/** These appear in messages. */
const PlatformName = Text.pipe(z.string().regex(/^[\w./-]{0,32}$/));

/** Images that run systemd declare /sys/fs/cgroup, so a reserved path is ignored rather than rejected. */
const Volumes = Keys.transform((paths) =>
  [...new Set(paths.map((path) => resolve("/", path)))].filter((path) => !isReservedPath(path)),
).pipe(z.array(z.string()).max(maxVolumes));

function isPortRange(text: string): boolean {
  try {
    parseExposedRange(text);
    return true;
  } catch {
    return false; // builders accept entries such as EXPOSE 0, which mean nothing
  }
}

/** Docker's builder lists every port of a range separately. */
const ExposedPorts = Keys.transform((ports) => mergeExposed(ports.filter(isPortRange))).pipe(
  z.array(z.string()).max(maxItems),
);

const Labels = z
  .record(z.string(), z.string())
  .refine((labels) => Object.keys(labels).length <= maxItems, `more than ${maxItems} labels`);

/**
 * Reads an image's configuration (github.com/opencontainers/image-spec, config.md). Every list is bounded here, so the rest of the
 * daemon needs no limits of its own. Builders write null for an empty field.
 */
export const ImageConfiguration = z.object({
  created: Text.transform((text) => Date.parse(text) || 0),
  architecture: PlatformName,
  os: PlatformName,
  rootfs: z.object({ diff_ids: Texts }),
  config: z
    .preprocess(
      (config) => config ?? {},
      z.object({
        User: Text,
        Env: Texts.transform((entries) => entries.filter((entry) => /^[^=]+=/.test(entry))),
        Entrypoint: Texts.transform((words) => (words.join() === "" ? [] : words)), // [""] takes away that of the base image
        Cmd: Texts,
        WorkingDir: Text.transform((path) => path && resolve("/", path)),
        StopSignal: Text,
        Volumes,
        ExposedPorts,
        Labels: z.preprocess((labels) => labels ?? {}, Labels),
        Healthcheck: ImageHealth,
      }),
    )
    .transform(({ Healthcheck, ...fields }) => ({ ...fields, ...(Healthcheck && { Health: Healthcheck }) })),
});
