import { createHash } from "node:crypto";
import { z } from "zod";
import { serviceLabel, stackLabel } from "../../core/index.ts";
import type { Selector } from "./policy.ts";

/** Digest length in characters. At 48 bits, accidental collisions are negligible. */
const digestLength = 8;
/** Maximum digests published per container. Excess labels are dropped and grant no access. */
const maxDigests = 400;

/**
 * A container's name and labels as published to other nodes: one digest each, concatenated. They are hashed
 * because labels can be long and may contain secrets.
 */
export const LabelDigests = z
  .string()
  .max(digestLength * maxDigests)
  .regex(/^([\w-]{8})*$/);
export type LabelDigests = z.infer<typeof LabelDigests>;

/** The container attributes that policies match on. */
export interface PolicyContainer {
  /** Undefined until the container engine reports the labels. Until then, all traffic is denied. */
  readonly labels?: LabelDigests | undefined;
  /** Labels inherited from the image. They can isolate the container but never grant access. */
  readonly imageLabels?: LabelDigests | undefined;
}

function digestOf(...parts: readonly string[]): string {
  return createHash("sha256").update(JSON.stringify(parts)).digest("base64url").slice(0, digestLength);
}

/** Returns the label key-value pairs that a selector requires. */
export function labelsOf({ service, stack, labels = {} }: Selector): readonly (readonly [string, string])[] {
  const pairs = [
    ...Object.entries({ [serviceLabel]: service, [stackLabel]: stack }),
    ...Object.entries(labels),
  ];
  return pairs.flatMap(([key, value]) => (value === undefined ? [] : [[key, value] as const]));
}

/** Returns the digests that a selector requires. Also used to hash a container's name and labels. */
export function digestsOf({ container, ...selector }: Selector): LabelDigests {
  const digests = labelsOf(selector).map(([key, value]) => digestOf(key, value));
  return [...(container === undefined ? [] : [digestOf(container)]), ...digests].join("");
}

/** Truncates a container's digests to the maximum that can be published to other nodes. */
export function truncateDigests(digests: LabelDigests): LabelDigests {
  return digests.slice(0, digestLength * maxDigests);
}

/** Splits a concatenated digest string into individual digests. */
export function split(digests: LabelDigests): readonly string[] {
  return Array.from({ length: digests.length / digestLength }, (_, at) =>
    digests.slice(at * digestLength, (at + 1) * digestLength),
  );
}

/** Whether `labels` contains every digest that the selector requires. */
export function selects(selector: LabelDigests, labels: LabelDigests | undefined): boolean {
  if (labels === undefined) return false;
  for (let at = 0; at < selector.length; at += digestLength)
    if (!has(labels, selector.slice(at, at + digestLength))) return false;
  return true;
}

function has(labels: LabelDigests, digest: string): boolean {
  for (let at = 0; at < labels.length; at += digestLength) if (labels.startsWith(digest, at)) return true;
  return false;
}
