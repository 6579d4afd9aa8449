// Format 4 doesn't mark the parts of a message that may hold a credential, so each failure is marked as a whole.

import { z } from "zod";
import { privateText } from "../../core/index.ts";
import type { Transaction } from "../../core/store/index.ts";
import { rewrite } from "../records.ts";

const WithMessage = z.looseObject({ message: z.string().optional() });
const Restarts = z.looseObject({ reason: z.string() });
const Task = z.looseObject({ status: WithMessage.extend({ restarts: Restarts.optional() }) });
const Schedule = z.looseObject({ history: z.array(WithMessage) });
const Service = z.looseObject({ update: WithMessage.optional(), schedule: Schedule.optional() });

/** Leaves room for the quotes within the limit of 500 characters. */
const mark = (text: string) => privateText(text.slice(0, 498));
const marked = (record: z.infer<typeof WithMessage>) =>
  record.message ? { ...record, message: mark(record.message) } : record;

export function markMessages(transaction: Transaction): void {
  rewrite(transaction, "tasks/", Task, ({ status: { restarts, ...status }, ...task }) => {
    const own = status.state === "failed" || status.state === "rejected" ? marked(status) : status;
    const earlier = restarts && { restarts: { ...restarts, reason: mark(restarts.reason) } };
    return { ...task, status: { ...own, ...earlier } };
  });
  rewrite(transaction, "services/", Service, ({ update, schedule, ...service }) => ({
    ...service,
    ...(update && { update: marked(update) }),
    ...(schedule && { schedule: { ...schedule, history: schedule.history.map(marked) } }),
  }));
}
