import type { ContainerSummary } from "../api/index.ts";

/** Size limits, in characters. */
const maxLength = { command: 4000, labels: 16_000 } as const;

/** Label that records how many labels were omitted from a cluster-wide listing. */
const omittedLabel = "weft.omitted-labels";

/**
 * Truncates the command and drops labels that exceed the size limit. Both can come from the image, and one
 * oversized item makes the manager reject the node's entire response.
 */
export function truncateSummary(summary: ContainerSummary): ContainerSummary {
  const { Command, Labels } = summary;
  const labels = Object.entries(Labels);
  const kept: typeof labels = [];
  let remaining: number = maxLength.labels;
  // Iterate in reverse to favor user labels, which come after the image's.
  for (const label of labels.toReversed()) {
    const size = JSON.stringify(label).length;
    if (size > remaining) continue;
    remaining -= size;
    kept.unshift(label);
  }
  if (kept.length < labels.length) kept.push([omittedLabel, String(labels.length - kept.length)]);
  return {
    ...summary,
    Command: Command.length > maxLength.command ? `${Command.slice(0, maxLength.command)}…` : Command,
    Labels: Object.fromEntries(kept),
  };
}
