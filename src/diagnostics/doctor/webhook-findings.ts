import { defineFindings, type Finding, type Webhook } from "../../api/index.ts";

const finding = defineFindings({
  "webhook/failing": (a: { name: string; reason: string }) => [
    "warning",
    `the last request failed: ${a.reason}`,
    `check the receiver with \`weft webhook test ${a.name}\`. To change its URL, remove the webhook and add it again`,
  ],
});

export function webhookFindings(webhooks: readonly Webhook[]): readonly Finding[] {
  return webhooks.flatMap(({ Name: name, Failure: reason }) =>
    reason === undefined ? [] : finding("webhook/failing", name, { name, reason }),
  );
}
