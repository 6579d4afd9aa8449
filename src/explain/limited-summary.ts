import type { ContainerSummary } from "../api/index.ts";

/** In characters. */
const most = { command: 4000, labels: 16_000 } as const;

/** The label that counts the labels which a list of the whole cluster leaves out. */
const omittedLabel = "weft.omitted-labels";

/**
 * Cuts a huge command, and leaves out the labels that find no room. An image chooses both, and a manager refuses a node's whole answer if one item
 * is too large.
 */
export function limitedSummary(summary: ContainerSummary): ContainerSummary {
  const { Command, Labels } = summary;
  const labels = Object.entries(Labels);
  const kept: typeof labels = [];
  let room: number = most.labels;
  // The user's labels follow the image's.
  for (const label of labels.toReversed()) {
    const size = JSON.stringify(label).length;
    if (size > room) continue;
    room -= size;
    kept.unshift(label);
  }
  if (kept.length < labels.length) kept.push([omittedLabel, String(labels.length - kept.length)]);
  return {
    ...summary,
    Command: Command.length > most.command ? `${Command.slice(0, most.command)}…` : Command,
    Labels: Object.fromEntries(kept),
  };
}
