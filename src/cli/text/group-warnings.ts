import { groupBy } from "../../core/index.ts";

export interface ResourceWarning {
  readonly text: string;
  /** The service, network or volume that the warning is about. */
  readonly resource: string;
  /** Identical for warnings that say the same thing about different resources. */
  readonly topic: string;
}

const maxNamed = 5;

/** Keeps the first warning on each topic, and appends the other resources that it applies to. */
export function groupWarnings(warnings: readonly ResourceWarning[]): readonly string[] {
  return Array.from(groupBy(warnings, ({ topic }) => topic).values(), (group) => {
    const [{ text }] = group;
    const [, ...others] = new Set(group.map(({ resource }) => resource));
    if (others.length === 0) return text;
    const more = others.length > maxNamed ? ` and ${others.length - maxNamed} more` : "";
    return `${text} (also applies to ${others.slice(0, maxNamed).join(", ")}${more})`;
  });
}
