// The body of a notification. A finding's text can quote a command, a log line or a health check's output, so a
// notification is built from names and codes alone.

import { isShared, type Problem } from "../../api/index.ts";
import { timeText } from "../../core/index.ts";
import type { Notification, Summary } from "./records.ts";

/** Discord refuses more than 2,000 characters. */
const limits = { lines: 10, characters: 160 } as const;

export function summaryOf(problem: Problem): Summary {
  const { Code, Reason, Check, Subject, Nodes, Since } = problem;
  const nodes = isShared(Code) ? [] : Nodes;
  const title = [nodes.join(","), Check, outcomeOf(problem)].filter(Boolean).join(": ");
  return { title: plain(title), reason: plain(Reason), subject: plain(Subject), nodes, since: Since };
}

function outcomeOf({ Code, Reason, Args }: Problem): string {
  if (Code === "cluster-node-state") return String(Args.state);
  if (Code === "node-unchecked") return `no response from ${Args.node}`;
  if (Code === "deploy") return `deploy ${Args.number} ${Args.state}`;
  return Reason.replace(/.*\//, "").replaceAll("-", " ");
}

/** Keeps only characters that can't end a code block or start a mention. A worker chooses some of the names. */
function plain(text: string): string {
  return text.slice(0, limits.characters).replace(/[^\w .,:/-]/g, "?");
}

/** Returns the JSON to post. Slack and Mattermost show `text`, Discord shows `content`, and all ignore other fields. */
export function bodyOf({ id, event, time, problems, more }: Notification, manager: string): string {
  const hidden = Math.max(0, problems.length - limits.lines) + more;
  const label = { problem: "PROBLEM", resolved: "RESOLVED", test: "TEST" }[event];
  const lines = [
    ...problems.slice(0, limits.lines).map(({ title }) => `${label}  ${title}`),
    ...(hidden > 0 ? [`and ${hidden} more`] : []),
    {
      problem: `For details, run weft status on ${plain(manager)}`,
      resolved: `From weft on ${plain(manager)}`,
      test: `TEST  weft on ${plain(manager)} can reach this webhook`,
    }[event],
  ];
  // The three have different markup and different escapes, but none formats the inside of a code block.
  const text = ["```", ...lines, "```"].join("\n");
  const weft = { id, event, time: timeText(time), manager, problems, more };
  return JSON.stringify({ text, content: text, allowed_mentions: { parse: [] }, weft });
}
