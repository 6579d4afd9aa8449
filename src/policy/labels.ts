import { createHash } from "node:crypto";
import { z } from "zod";
import { serviceLabel, stackLabel } from "../core/index.ts";
import type { Selector } from "./policy.ts";

/** The length of one digest in characters. They are 48 bits, so no two labels have the same one by chance. */
const digestLength = 8;
/** A container with more labels is told without the further ones, which then allow nothing. */
const mostDigests = 400;

/**
 * A container's name and labels as the other nodes hear of them: a digest of each, one after the other. Labels may be long, and may
 * have secrets.
 */
export const LabelDigests = z
  .string()
  .max(digestLength * mostDigests)
  .regex(/^([\w-]{8})*$/);
export type LabelDigests = z.infer<typeof LabelDigests>;

/** A container, as policies see it. */
export interface Container {
  /** Undefined until its engine has told them. Such a container is closed, and matches no selector. */
  readonly labels?: LabelDigests | undefined;
  /** The labels that its image has chosen. They can close the container, but they allow nothing. */
  readonly imageLabels?: LabelDigests | undefined;
}

function digestOf(...parts: readonly string[]): string {
  return createHash("sha256").update(JSON.stringify(parts)).digest("base64url").slice(0, digestLength);
}

/** Returns the keys and values of the labels that a selector asks for. */
export function labelsOf({ service, stack, labels = {} }: Selector): readonly (readonly [string, string])[] {
  const pairs = [
    ...Object.entries({ [serviceLabel]: service, [stackLabel]: stack }),
    ...Object.entries(labels),
  ];
  return pairs.flatMap(([key, value]) => (value === undefined ? [] : [[key, value] as const]));
}

/** Returns the digests of all that a selector asks for. With a container's name and labels, it returns those of the container. */
export function digestsOf({ container, ...selector }: Selector): LabelDigests {
  const digests = labelsOf(selector).map(([key, value]) => digestOf(key, value));
  return [...(container === undefined ? [] : [digestOf(container)]), ...digests].join("");
}

/** Returns what the other nodes can be told of a container's digests. */
export function toldDigests(digests: LabelDigests): LabelDigests {
  return digests.slice(0, digestLength * mostDigests);
}

/** Returns the single digests. */
export function split(digests: LabelDigests): readonly string[] {
  return Array.from({ length: digests.length / digestLength }, (_, at) =>
    digests.slice(at * digestLength, (at + 1) * digestLength),
  );
}

/** Whether a container with `labels` has all that a selector asks for. */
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
