import type { SandboxSummary } from "../api/index.ts";

/** In characters. */
const most = { command: 4000, labels: 16_000 } as const;

/** The label that counts the labels which a list of the whole cluster leaves out. */
const omittedLabel = "weft.omitted-labels";

/**
 * Cuts a huge command, and leaves out the longest labels. An image chooses both, and a manager refuses a node's whole answer if one item
 * is too large.
 */
export function limitedSummary(summary: SandboxSummary): SandboxSummary {
  const { Command, Labels } = summary;
  const labels = Object.entries(Labels).map((label) => ({ label, size: JSON.stringify(label).length }));
  const kept = new Set<(typeof labels)[number]>();
  let room: number = most.labels;
  for (const one of labels.toSorted((a, b) => a.size - b.size)) {
    room -= one.size;
    if (room >= 0) kept.add(one);
  }
  return {
    ...summary,
    Command: Command.length > most.command ? `${Command.slice(0, most.command)}…` : Command,
    Labels:
      room >= 0
        ? Labels
        : {
            ...Object.fromEntries(Array.from(kept, ({ label }) => label)),
            [omittedLabel]: String(labels.length - kept.size),
          },
  };
}
