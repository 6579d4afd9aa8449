// Neither table is replicated to workers, because a webhook's URL is its credential.

import { z } from "zod";
import { ClusterTable } from "../../cluster/index.ts";
import { arrayOf, mapOf, recordOf, type StoreReader } from "../../core/store/index.ts";

const WebhookRecord = recordOf({
  name: z.string(),
  url: z.string(),
  isHeartbeat: z.boolean(),
  /** In Unix ms. */
  created: z.number(),
  /** When it was added, or last passed a test after a failure. Failures from before then don't count. */
  reset: z.number(),
});
export type WebhookRecord = z.infer<typeof WebhookRecord>;

/** Keyed by name. */
export const webhookTable = new ClusterTable({
  name: "webhooks",
  schema: WebhookRecord,
  audience: "managers",
});

/** What a notification says about a problem. It has names and codes, and none of the problem's text. */
const Summary = recordOf({
  title: z.string(),
  reason: z.string(),
  subject: z.string(),
  /** Empty unless the problem is on particular nodes. */
  nodes: arrayOf(z.string()),
  since: z.string(),
});
export type Summary = z.infer<typeof Summary>;

/** One problem over time; see incidents.ts. Times are in Unix ms. */
const Incident = recordOf({
  /** From `identityOf`. */
  key: z.string(),
  summary: Summary,
  state: z.enum(["pending", "open", "clearing", "cleared"]),
  /** When it entered this state. */
  changed: z.number(),
  /** How often it has had an all-clear recently. */
  clearances: z.number(),
});
export type Incident = z.infer<typeof Incident>;

const Notification = recordOf({
  id: z.string(),
  event: z.enum(["problem", "resolved", "test"]),
  /** In Unix ms. */
  time: z.number(),
  problems: arrayOf(Summary),
  /** The number of problems that didn't fit. */
  more: z.number(),
});
export type Notification = z.infer<typeof Notification>;

/** What the next leader needs to carry on. */
const NotifierState = recordOf({
  incidents: arrayOf(Incident),
  /** For each stack and scheduled job, the `Since` of the last failure that was dealt with. */
  handled: mapOf(z.string()),
  /** Oldest first, each with the webhooks that have yet to accept it. */
  outbox: arrayOf(recordOf({ notification: Notification, to: arrayOf(z.string()) })),
  /** Why the last request failed, by webhook. */
  failures: arrayOf(recordOf({ webhook: z.string(), reset: z.number(), reason: z.string() })),
  /** The webhooks that have been told of the open incidents. */
  informed: arrayOf(recordOf({ webhook: z.string(), created: z.number() })),
});
export type NotifierState = z.infer<typeof NotifierState>;

/** Has one record, under {@link stateKey}, while the cluster has webhooks. */
export const stateTable = new ClusterTable({
  name: "notifications",
  schema: NotifierState,
  audience: "managers",
});
export const stateKey = "state";

export function savedState(reader: StoreReader): NotifierState {
  return (
    stateTable.get(reader, stateKey) ?? { incidents: [], handled: {}, outbox: [], failures: [], informed: [] }
  );
}

/** Returns why the last request to a webhook failed, if it did. */
export function failureOf({ failures }: NotifierState, { name, reset }: WebhookRecord): string | undefined {
  return failures.find((one) => one.webhook === name && one.reset === reset)?.reason;
}
