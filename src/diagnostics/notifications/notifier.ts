// The leader's job that watches the list of problems and notifies the webhooks.
//
// The state lives in memory and is saved after each change, before anything is sent. The next leader thus repeats at most
// a request that was in flight. A failure to save stops nothing, because a full disk is worth a notification too.

import type { Problem } from "../../api/index.ts";
import type { ClusterFeature, ManagerDeps, NodeRpc } from "../../cluster/index.ts";
import { type Clock, deepEqual, newId, shortId, WeftError } from "../../core/index.ts";
import { nodeTimeoutMs, problemsRpc } from "../problems/host-problems.ts";
import { failuresIn } from "./host-webhooks.ts";
import { advance } from "./incidents.ts";
import { bodyOf } from "./message.ts";
import {
  type Notification,
  type NotifierState,
  type Summary,
  savedState,
  stateKey,
  stateTable,
  type WebhookRecord,
  webhookTable,
} from "./records.ts";
import { type Send, type SendFailure, send } from "./send.ts";

const intervalMs = { poll: 15_000, heartbeat: 60_000, maxRetry: 300_000 } as const;
/** Bounds the outbox. Beyond them, the oldest notifications are dropped. */
const limits = { notifications: 20, ageMs: 86_400_000, problems: 50 } as const;

export interface NotifierDeps extends Pick<ManagerDeps, "store" | "clock" | "random"> {
  readonly problems: () => Promise<readonly Problem[]>;
  readonly hostname: () => string;
  readonly send: Send;
  /** Fires when this manager stops being the leader. */
  readonly signal: AbortSignal;
}

export class Notifier {
  readonly #deps: NotifierDeps;
  /** Unset while the cluster has no webhooks. */
  #state: NotifierState | undefined;
  /** When each webhook gets its next request, in monotonic ms, and how long it had to wait for that. */
  readonly #waits = new Map<string, { readonly until: number; readonly ms: number }>();

  constructor(deps: NotifierDeps) {
    this.#deps = deps;
  }

  /** Runs one round. Rejects if the list is unavailable, or after sending if the state can't be saved. */
  async run(): Promise<void> {
    const { store, clock } = this.#deps;
    const webhooks = webhookTable.list(store);
    if (webhooks.length === 0) {
      this.#state = undefined;
      return;
    }
    const problems = await this.#deps.problems();
    const now = clock.now();
    const state = this.#state ?? savedState(store);
    const { announced, resolved, ...tracked } = advance(state, {
      now,
      problems,
      failures: failuresIn(store, now),
    });
    const receivers = webhooks.filter(({ isHeartbeat }) => !isHeartbeat);
    const informed = receivers.map(({ name, created }) => ({ webhook: name, created }));
    const names = informed.map(({ webhook }) => webhook);
    const newcomers = informed.filter((one) => !state.informed.some((known) => deepEqual(known, one)));
    const open = state.incidents.filter((one) => one.state === "open" || one.state === "clearing");
    const outbox = [
      ...state.outbox,
      ...this.#mail(
        "problem",
        open.map(({ summary }) => summary),
        newcomers.map(({ webhook }) => webhook),
      ),
      ...this.#mail("resolved", resolved, names),
      ...this.#mail("problem", announced, names),
    ]
      .map(({ notification, to }) => ({ notification, to: to.filter((name) => names.includes(name)) }))
      .filter(({ notification, to }) => to.length > 0 && now - notification.time < limits.ageMs)
      .slice(-limits.notifications);
    const failures = state.failures.filter(({ webhook }) => webhooks.some(({ name }) => name === webhook));
    await this.#update(() => ({ ...state, ...tracked, outbox, failures, informed }));
    await Promise.all(webhooks.map((webhook) => this.#serve(webhook)));
    await this.#save();
  }

  #mail(
    event: Notification["event"],
    all: readonly Summary[],
    to: readonly string[],
  ): NotifierState["outbox"] {
    const { clock, random } = this.#deps;
    if (all.length === 0 || to.length === 0) return [];
    const problems = all.slice(0, limits.problems);
    const more = all.length - problems.length;
    return [{ notification: { id: shortId(newId(random)), event, time: clock.now(), problems, more }, to }];
  }

  /** Sends a webhook what is due, in order, until a request fails. */
  async #serve(webhook: WebhookRecord): Promise<void> {
    const { name, url, isHeartbeat, reset } = webhook;
    const key = `${name} ${reset}`;
    const { clock, send, hostname, signal } = this.#deps;
    const last = this.#waits.get(key);
    if (last !== undefined && clock.monotonic() < last.until) return;
    const wait = (ms: number) => this.#waits.set(key, { until: clock.monotonic() + ms, ms });
    if (isHeartbeat) {
      wait(intervalMs.heartbeat - intervalMs.poll / 2); // so that the nearest round sends the next one
      return this.#record(webhook, await send(clock, url));
    }
    for (const { notification } of this.#state?.outbox.filter(({ to }) => to.includes(name)) ?? []) {
      if (signal.aborted) return;
      const failure = await send(clock, url, bodyOf(notification, hostname()));
      const mustRetry = failure?.isFinal === false;
      await this.#record(webhook, failure, mustRetry ? undefined : notification);
      if (mustRetry) return void wait(Math.min(2 * (last?.ms ?? intervalMs.poll / 2), intervalMs.maxRetry));
    }
    this.#waits.delete(key);
  }

  /** Records a request's result, and that the webhook needs `done` no more. */
  #record(
    { name: webhook, reset }: WebhookRecord,
    failure: SendFailure | undefined,
    done?: Notification,
  ): Promise<void> {
    return this.#update((state) => ({
      ...state,
      outbox: state.outbox.map(({ notification, to }) => ({
        notification,
        to: to.filter((name) => name !== webhook || notification !== done),
      })),
      failures: [
        ...state.failures.filter((one) => one.webhook !== webhook),
        ...(failure === undefined ? [] : [{ webhook, reset, reason: failure.reason }]),
      ].sort((a, b) => a.webhook.localeCompare(b.webhook)),
    }));
  }

  async #update(change: (state: NotifierState) => NotifierState): Promise<void> {
    this.#state = change(this.#state ?? savedState(this.#deps.store));
    await this.#save().catch(() => {}); // the round's last save reports the error
  }

  async #save(): Promise<void> {
    const { store, signal } = this.#deps;
    if (deepEqual(this.#state, stateTable.get(store, stateKey))) return;
    await store.transact((transaction) => {
      if (this.#state !== undefined && !signal.aborted && webhookTable.keys(transaction).length > 0)
        stateTable.put(transaction, stateKey, this.#state);
    });
  }
}

/** Returns this node's list. A daemon that has just started can be the leader before it serves one. */
async function problemsOf(nodeRpc: NodeRpc, clock: Clock, signal: AbortSignal): Promise<readonly Problem[]> {
  const idleMs = 3 * nodeTimeoutMs;
  for (const deadline = clock.monotonic() + idleMs; ; await clock.sleep(1000, signal)) {
    const [own] = await nodeRpc.collect(problemsRpc, null, { nodes: [nodeRpc.own], idleMs });
    if (own !== undefined && own.failure === undefined) return own.items;
    if (clock.monotonic() >= deadline)
      throw new WeftError("NODE_UNREACHABLE", `cannot list problems: ${own?.failure}`);
  }
}

export const notificationFeature: ClusterFeature = {
  tables: [webhookTable, stateTable],
  leaderJobs({ store, clock, random }, signal, nodeRpc) {
    const notifier = new Notifier({
      ...{ store, clock, random, signal, send },
      problems: () => problemsOf(nodeRpc, clock, signal),
      hostname: () => nodeRpc.hostnameOf(nodeRpc.own),
    });
    return [
      { name: "notifications", delayMs: intervalMs.poll, watches: [webhookTable], run: () => notifier.run() },
    ];
  },
};
