// A snapshot lists the formats of one version. In its file, each format is a paragraph: the format's name, then
// an indented line for each field.

import { isOptional, isWithin, type Shape } from "./shape.ts";

export interface Format {
  readonly shape: Shape;
  /** Whether nodes exchange it even if their protocol versions differ. */
  readonly isFrozen?: boolean;
}

/** Formats by name. */
export type Snapshot = Readonly<Record<string, Format>>;

const frozenSuffix = " (frozen)";

export function formatSnapshot(snapshot: Snapshot): string {
  const paragraphs = namesIn(snapshot).map((name) => {
    const { shape, isFrozen } = snapshot[name];
    const lines = namesIn(shape).map((path) => `  ${path}: ${shape[path]}\n`);
    return `${name}${isFrozen ? frozenSuffix : ""}\n${lines.join("")}`;
  });
  return paragraphs.join("\n");
}

export function parseSnapshot(text: string): Snapshot {
  const formats = text.split("\n\n").map((paragraph) => {
    const [heading, ...lines] = paragraph.trim().split("\n");
    const shape = Object.fromEntries(lines.map((line) => /^ {2}(.+?): (.*)$/.exec(line).slice(1)));
    return [heading.replace(frozenSuffix, ""), { shape, isFrozen: heading.endsWith(frozenSuffix) }];
  });
  return Object.fromEntries(formats);
}

/** Lists every difference between two snapshots. */
export function differences(before: Snapshot, after: Snapshot): readonly string[] {
  return namesIn(before, after).flatMap((name) => [
    ...(before[name] && !before[name].isFrozen && after[name]?.isFrozen ? [`${name}: became frozen`] : []),
    ...formatChanges(name, before[name], after[name], () => false),
  ]);
}

/** Lists the changes, other than new optional fields, to the formats that either snapshot has as frozen. */
export function frozenViolations(before: Snapshot, after: Snapshot): readonly string[] {
  return namesIn(before)
    .filter((name) => before[name].isFrozen || after[name]?.isFrozen)
    .flatMap((name) =>
      formatChanges(name, before[name], after[name], (path) => {
        // An older node would reject a field that is added to a strict object.
        const parent = before[name].shape[path.slice(0, path.lastIndexOf("."))];
        return isOptional(after[name].shape[path]) && parent !== undefined && !parent.includes("strict");
      }),
    );
}

function formatChanges(
  name: string,
  before: Format | undefined,
  after: Format | undefined,
  mayAdd: (path: string) => boolean,
): readonly string[] {
  if (before === undefined || after === undefined) return [`${name}: ${before ? "removed" : "added"}`];
  if (before.isFrozen && !after.isFrozen) return [`${name}: must stay frozen`];
  const [from, to] = [before.shape, after.shape];
  const changed = namesIn(from, to).filter((path) => from[path] !== to[path]);
  const whole = changed.filter((path) => !(path in from && path in to));
  return changed
    .filter((path) => !whole.some((ancestor) => isWithin(path, ancestor)))
    .flatMap((path) => {
      if (!(path in to)) return `${name}: removed ${path} (${from[path]})`;
      if (!(path in from)) return mayAdd(path) ? [] : `${name}: added ${path} (${to[path]})`;
      return `${name}: changed ${path} from ${abridged(from[path], to[path])} to ${abridged(to[path], from[path])}`;
    });
}

/** Omits the values that a type shares with `other`, since an enum can have dozens. */
function abridged(type: string, other: string): string {
  const values = type.split(" | ");
  const own = values.filter((value) => !other.split(" | ").includes(value));
  return values.length > 4 ? [...own, "…"].join(" | ") : type;
}

function namesIn(...objects: readonly object[]): readonly string[] {
  return [...new Set(objects.flatMap(Object.keys))].sort();
}
