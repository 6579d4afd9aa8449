import { z } from "zod";
import { Time } from "./fields.ts";

const Heartbeat = z
  .boolean()
  .meta({ description: "Gets a GET request every minute instead of notifications." });

/** Body of POST /v1/webhooks. */
export const WebhookCreate = z
  .strictObject({
    Name: z.string().regex(/^[a-zA-Z0-9][\w.-]{0,62}$/, "expected up to 63 letters, digits, _, . and -"),
    Url: z.string().max(4096).meta({ description: "An HTTP or HTTPS URL. No route returns it." }),
    Heartbeat: Heartbeat.default(false),
  })
  .meta({ id: "WebhookCreate" });
export type WebhookCreate = z.infer<typeof WebhookCreate>;

/** A receiver of the cluster's notifications. */
export const Webhook = z
  .strictObject({
    Name: z.string(),
    Heartbeat,
    Created: Time,
    Pending: z.number().int().meta({ description: "The number of notifications that it has yet to accept." }),
    Failure: z.string().optional().meta({ description: "Why the leader's last request to it failed." }),
  })
  .meta({ id: "Webhook" });
export type Webhook = z.infer<typeof Webhook>;
