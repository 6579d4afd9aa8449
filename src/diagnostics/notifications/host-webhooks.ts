import type { Problem, Webhook, WebhookCreate, WebhookOperations } from "../../api/index.ts";
import type { ClusterNode } from "../../cluster/index.ts";
import { compact, newId, shortId, timeText, WeftError } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { latestFailures } from "../../services/index.ts";
import { handledOf } from "./incidents.ts";
import { bodyOf } from "./message.ts";
import { failureOf, savedState, stateKey, stateTable, type WebhookRecord, webhookTable } from "./records.ts";
import { send } from "./send.ts";

const maxWebhooks = 10;

/** Returns {@link latestFailures} in the form of the list of problems. */
export function failuresIn(reader: StoreReader, now: number): readonly Problem[] {
  return latestFailures(reader, now).map((one) => ({
    ...one,
    Since: one.Since ?? "",
    Nodes: [],
    Services: [],
  }));
}

/** Implements the API for webhooks. No result or error has any part of a URL. */
export class HostWebhooks implements WebhookOperations {
  readonly #node: Pick<ClusterNode, "manager" | "nodeRpc">;

  constructor(node: Pick<ClusterNode, "manager" | "nodeRpc">) {
    this.#node = node;
  }

  async add({ Name: name, Url, Heartbeat: isHeartbeat }: WebhookCreate): Promise<void> {
    const { store, clock } = this.#node.manager;
    const url = /[^!-~]/.test(Url) ? null : URL.parse(Url);
    if (url === null || !["http:", "https:"].includes(url.protocol))
      throw new WeftError(
        "INVALID_REQUEST",
        "invalid webhook URL: expected one that starts with https:// or http://, and has only ASCII characters and no spaces",
      );
    await store.transact((transaction) => {
      const names = webhookTable.keys(transaction);
      if (names.includes(name))
        throw new WeftError(
          "WEBHOOK_EXISTS",
          `webhook ${name} already exists. To replace it, first run weft webhook rm ${name}`,
        );
      if (names.length >= maxWebhooks)
        throw new WeftError(
          "INVALID_REQUEST",
          `cannot add webhook ${name}: a cluster can have ${maxWebhooks}`,
        );
      const created = clock.now();
      webhookTable.put(transaction, name, { name, url: url.href, isHeartbeat, created, reset: created });
      if (names.length > 0) return;
      const handled = handledOf(failuresIn(transaction, clock.now())); // earlier failures are no news
      stateTable.put(transaction, stateKey, { ...savedState(transaction), handled });
    });
  }

  list(): readonly Webhook[] {
    const { store } = this.#node.manager;
    const state = savedState(store);
    return webhookTable.list(store).map((webhook) => ({
      Name: webhook.name,
      Heartbeat: webhook.isHeartbeat,
      Created: timeText(webhook.created),
      Pending: state.outbox.filter(({ to }) => to.includes(webhook.name)).length,
      ...compact({ Failure: failureOf(state, webhook) }),
    }));
  }

  async test(name: string): Promise<void> {
    const { manager, nodeRpc } = this.#node;
    const { store, clock, random } = manager;
    const webhook = findWebhook(store, name);
    const { url, isHeartbeat } = webhook;
    const test = {
      id: shortId(newId(random)),
      event: "test",
      time: clock.now(),
      problems: [],
      more: 0,
    } as const;
    const failure = await send(
      clock,
      url,
      isHeartbeat ? undefined : bodyOf(test, nodeRpc.hostnameOf(nodeRpc.own)),
    );
    if (failure !== undefined)
      throw new WeftError("WEBHOOK_FAILED", `webhook ${name} did not accept the test: ${failure.reason}`);
    if (failureOf(savedState(store), webhook) === undefined) return;
    await store.transact((transaction) =>
      webhookTable.put(transaction, name, { ...findWebhook(transaction, name), reset: clock.now() }),
    );
  }

  async remove(name: string): Promise<void> {
    await this.#node.manager.store.transact((transaction) => {
      findWebhook(transaction, name);
      webhookTable.delete(transaction, name);
      if (webhookTable.keys(transaction).length === 0) stateTable.delete(transaction, stateKey);
    });
  }
}

function findWebhook(reader: StoreReader, name: string): WebhookRecord {
  const webhook = webhookTable.get(reader, name);
  if (webhook === undefined)
    throw new WeftError("WEBHOOK_NOT_FOUND", `no such webhook: ${name}. See weft webhook ls`);
  return webhook;
}
