import { Webhook, WebhookCreate } from "../../schema/index.ts";
import { type AnyRoute, route } from "../route.ts";

export const webhookRoutes: readonly AnyRoute[] = [
  route({
    method: "POST",
    path: "/v1/webhooks",
    operation: "addWebhook",
    summary: "Registers a URL for the cluster's notifications or heartbeats.",
    body: WebhookCreate,
    response: { kind: "nothing" },
    sensitive: ({ body }) => ({ target: body.Name }),
    run: ({ webhooks }, { body }) => webhooks.add(body),
  }),
  route({
    method: "GET",
    path: "/v1/webhooks",
    operation: "webhooks",
    summary: "Lists webhooks, without their URLs.",
    response: { kind: "list", item: Webhook },
    run: ({ webhooks }) => webhooks.list(),
  }),
  route({
    method: "POST",
    path: "/v1/webhooks/{webhook}/test",
    operation: "testWebhook",
    summary: "Sends a test notification or a heartbeat, and fails unless the receiver accepts it.",
    response: { kind: "nothing" },
    notMeasured: true,
    run: ({ webhooks }, { reference }) => webhooks.test(reference),
  }),
  route({
    method: "DELETE",
    path: "/v1/webhooks/{webhook}",
    operation: "removeWebhook",
    summary: "Removes a webhook.",
    response: { kind: "nothing" },
    sensitive: true,
    run: ({ webhooks }, { reference }) => webhooks.remove(reference),
  }),
];
