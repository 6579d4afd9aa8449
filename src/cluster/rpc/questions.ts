import { type Clock, type Id, isWeftError, messageOf, newId, type Random } from "../../core/index.ts";
import type { Store } from "../../core/store/index.ts";
import type { Manager } from "../manager/manager.ts";
import type { NodeRecords } from "../records/node-records.ts";
import { isResponsive, statusTables } from "../records/node-status.ts";
import { uniqueNameOf } from "../records/records.ts";
import { type AnswerPart, type AnswerSize, Inbox } from "./inbox.ts";
import { isManagerUnavailable, type Managers } from "./managers.ts";
import { type MethodHandler, type Post, postAnswer } from "./outbox.ts";
import { broadcastTable, type NodeMethod, type QuestionRecord, questionTable } from "./question.ts";
import { managerRoutes } from "./routes.ts";

/** The parts of a node that {@link Questions} uses. */
export interface QuestionsInit {
  readonly records: NodeRecords;
  readonly clock: Clock;
  readonly random: Random;
  readonly hostname: () => string;
  /** Throws NOT_IN_CLUSTER, NOT_A_MANAGER and NO_QUORUM. */
  readonly manager: () => Pick<Manager, "store" | "statusOf" | "inboxes">;
  readonly managers: () => Pick<Managers, "at">;
}

/** Whom to ask, and for how long. */
export interface Asking {
  readonly nodes: readonly Id[] | "all" | "others";
  /** A node that says nothing for so many ms has failed. With Infinity, nodes that join or return later answer too. */
  readonly idleMs: number;
  /** If set, a node has also failed when it sends more, or when its whole answer takes longer than `silenceMs`. */
  readonly limits?: AnswerSize;
  readonly signal?: AbortSignal | undefined;
}

/** The whole answer of one node. With a failure, items may be missing. */
export interface NodeResponse<Item> {
  readonly node: Id;
  readonly hostname: string;
  readonly items: readonly Item[];
  readonly failure?: string | undefined;
}

/** A hostile node could answer without an end. */
const maxAnswer: AnswerSize = { items: 5000, bytes: 8_000_000 };

/** How long a node waits before it sends a batch again that has not reached the manager, in ms. */
const againMs = 1000;

/** The id of a host that is in no cluster. */
const loneHost = "0".repeat(64) as Id; // 64 hexadecimal digits

/** Asks nodes, and answers for this host. Every host can ask itself, and only a manager can ask the others. */
export class NodeRpc {
  readonly #init: QuestionsInit;
  readonly #answerers = new Map<string, MethodHandler<unknown, unknown>>();
  /** What ends each answer that this node gives or has given, by the question's id. */
  readonly #served = new Map<Id, AbortController>();

  constructor(init: QuestionsInit) {
    this.#init = init;
    init.records.changes.subscribe(() => this.#serve());
  }

  /** The id by which this host asks itself. */
  get own(): Id {
    return this.#init.records.member?.node ?? loneHost;
  }

  /** Returns the name under which a node's answers are listed. */
  hostnameOf(node: Id): string {
    const record = this.#init.records.node(node);
    if (record === undefined) return node === this.own ? this.#init.hostname() : node;
    return uniqueNameOf(record);
  }

  /** Says how this host answers a question. */
  handle<Body, Item>({ name, body }: NodeMethod<Body, Item>, answerer: MethodHandler<Body, Item>): void {
    this.#answerers.set(name, (input, signal, send) => answerer(body.parse(input), signal, send));
    this.#serve();
  }

  /** Yields the parts of the nodes' answers as they arrive. A node that cannot be asked gets a part with the reason. Never rejects. */
  async *stream<Body, Item>(
    { name, item }: NodeMethod<Body, Item>,
    body: Body,
    { nodes, idleMs, limits, signal }: Asking,
  ): AsyncIterable<AnswerPart<Item>> {
    const { records, clock, random } = this.#init;
    const record = { id: newId(random), name, body: JSON.parse(JSON.stringify(body)), manager: this.own };
    const isToAll = typeof nodes === "string";
    const others = [...new Set(isToAll ? records.nodes.map(({ id }) => id) : nodes)].filter(
      (node) => node !== this.own,
    );
    const asked = (isToAll ? nodes === "all" : nodes.includes(this.own)) ? [this.own, ...others] : others;
    const isEndless = idleMs === Number.POSITIVE_INFINITY;
    const inbox = new Inbox(item, clock, asked, {
      isOpen: isEndless && isToAll,
      outlastsNodes: isEndless && nodes === "others",
      limits,
    });
    const done = new AbortController();
    const ended = signal === undefined ? done.signal : AbortSignal.any([signal, done.signal]);
    if (asked.includes(this.own)) this.#answer(record, (batch) => inbox.take(this.own, batch), ended);
    const published = this.#publish(record, inbox, { others, isToAll, isEndless });
    try {
      yield* inbox.read(idleMs, ended);
    } finally {
      done.abort();
      void published.then((withdraw) => withdraw());
    }
  }

  /** Like {@link ask}, but returns the whole answers, in the order of the nodes' names. Each has to end within `silenceMs`. */
  async collect<Body, Item>(
    nodeMethod: NodeMethod<Body, Item>,
    body: Body,
    asking: Asking,
  ): Promise<readonly NodeResponse<Item>[]> {
    const items = new Map<Id, Item[]>();
    const whole: NodeResponse<Item>[] = [];
    for await (const { node, isLast, failure, ...part } of this.stream(nodeMethod, body, {
      ...asking,
      limits: maxAnswer,
    })) {
      const all = items.get(node) ?? [];
      items.set(node, all);
      all.push(...part.items);
      if (isLast) whole.push({ node, hostname: this.hostnameOf(node), items: all, failure });
    }
    return whole.sort((a, b) => a.hostname.localeCompare(b.hostname, "en", { numeric: true }));
  }

  /** Stops answering. */
  close(): void {
    this.#answerers.clear();
    for (const answer of this.#served.values()) answer.abort();
  }

  /** Writes the question's records. Returns what deletes them again. Never rejects. */
  async #publish<Item>(
    record: QuestionRecord,
    inbox: Inbox<Item>,
    { others, isToAll, isEndless }: { others: readonly Id[]; isToAll: boolean; isEndless: boolean },
  ): Promise<() => void> {
    if (others.length === 0 && !(isToAll && isEndless)) return () => {};
    const table = isToAll ? broadcastTable : questionTable;
    const keys = isToAll ? [record.id] : others.map((node) => `${node}/${record.id}`);
    let withdraw = () => {};
    try {
      const manager = this.#init.manager();
      const { store, inboxes } = manager;
      const giveUp = () => {
        for (const node of isEndless ? [] : others) {
          const status = manager.statusOf(node);
          if (!isResponsive(status)) inbox.end(node, `node is ${status.state} (${status.reason})`);
        }
      };
      giveUp();
      const watches = statusTables.map((statuses) => statuses.watch(store, giveUp));
      inboxes.set(record.id, inbox);
      withdraw = () => {
        inboxes.delete(record.id);
        for (const unwatch of watches) unwatch();
        store.transact((transaction) => keys.map((key) => table.delete(transaction, key))).catch(() => {}); // forgetQuestions() tries again
      };
      await store.transact((transaction) => keys.map((key) => table.put(transaction, key, record)));
    } catch (error) {
      const reason = isWeftError(error, "NOT_A_MANAGER")
        ? "only managers can query other nodes"
        : messageOf(error);
      for (const node of others) inbox.end(node, reason);
    }
    return withdraw;
  }

  /** Begins to answer new questions, and stops answering those that were withdrawn. */
  #serve(): void {
    const { records } = this.#init;
    const open = [...records.all(broadcastTable).values(), ...records.all(questionTable).values()];
    for (const [id, answer] of this.#served) {
      if (open.some((record) => record.id === id)) continue;
      answer.abort();
      this.#served.delete(id);
    }
    for (const record of open) {
      const { id, name, manager } = record;
      if (this.#served.has(id) || manager === this.own || !this.#answerers.has(name)) continue;
      const answer = new AbortController();
      this.#served.set(id, answer);
      this.#answer(record, this.#postFor(record, answer.signal), answer.signal);
    }
  }

  /** Returns the way to the manager that has asked. A batch waits while the network is cut, so a stream goes on where it has stopped. */
  #postFor({ id, manager }: QuestionRecord, signal: AbortSignal): Post {
    const { managers, clock, random } = this.#init;
    return async (items) => {
      const batch = { Question: id, Id: newId(random), ...items };
      for (; ; await clock.sleep(againMs, signal)) {
        try {
          return await managers().at(manager).call(managerRoutes.respond, batch);
        } catch (error) {
          if (!isManagerUnavailable(error) && !isWeftError(error, "QUOTA_EXCEEDED")) throw error;
        }
      }
    };
  }

  #answer({ name, body }: QuestionRecord, post: Post, signal: AbortSignal): void {
    const answerer =
      this.#answerers.get(name) ?? (() => Promise.reject(new Error("daemon is shutting down")));
    postAnswer((ended, send) => answerer(body, ended, send), post, this.#init.clock, signal).catch(() => {}); // the reader is gone, or refuses this node
  }
}

/** Deletes the questions that nobody waits for: this manager's questions from before its restart, and the questions of former managers. */
export async function forgetQuestions(
  { store, inboxes }: { readonly store: Store } & Pick<Manager, "inboxes">,
  { own, nodes }: Pick<NodeRecords, "own" | "nodes">,
): Promise<void> {
  const isStale = ({ id, manager }: QuestionRecord) =>
    manager === own?.id
      ? !inboxes.has(id)
      : !nodes.some((node) => node.id === manager && node.role === "manager");
  for (const table of [broadcastTable, questionTable]) {
    const stale = [...table.entries(store)].filter(([, record]) => isStale(record));
    if (stale.length > 0)
      await store.transact((transaction) => stale.map(([key]) => table.delete(transaction, key)));
  }
}
