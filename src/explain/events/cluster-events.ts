import { z } from "zod";
import { Event, type EventQuery, Filters } from "../../api/index.ts";
import { answers, type ClusterNode, question } from "../../cluster/index.ts";
import { type Clock, newId, parseTime, type Random, timeText, waitUntil } from "../../core/index.ts";
import { type EventLog, eventFilter, isOfCluster, withNode } from "./event-log.ts";

/** RPC that streams a node's local events. A `null` item marks the end of the backlog. */
const eventsQuestion = question({
  name: "events",
  body: z.object({ reader: z.string(), since: z.string(), filters: Filters }),
  item: Event.extend({ Time: z.iso.datetime() })
    .refine((event) => !isOfCluster(event))
    .nullable(),
});

/** How long to wait for other nodes to send their event backlog. */
const earlierMs = 3000;
/** Backpressure: producers pause, polling at this interval, while the buffer exceeds this size. */
const mostWaiting = { bytes: 16_000_000, everyMs: 50 } as const;
/** Maximum number of readers whose stream position a host remembers. */
const mostReaders = 64;

export interface EventParts {
  readonly node: Pick<ClusterNode, "questions" | "records" | "manager">;
  readonly events: EventLog;
  readonly clock: Clock;
  readonly random: Random;
}

/** Registers the RPC handler that streams this host's events to a manager. */
export function answerEvents({ node, events }: EventParts): void {
  // Track each reader's position, because a host that rejoins the cluster receives open requests again.
  const lastSent = new Map<string, string>();
  node.questions.answer(eventsQuestion, async ({ reader, since: first, filters }, signal, send) => {
    const since = lastSent.get(reader) ?? first;
    lastSent.set(reader, since);
    for (const old of [...lastSent.keys()].slice(0, -mostReaders)) lastSent.delete(old);
    const hostname = node.questions.hostnameOf(node.questions.own);
    // Errors from `send(null)` can be ignored, because a failed send aborts `signal` and ends this loop.
    for await (const event of events.follow(
      { since, filters, signal },
      { hostname, onWait: () => void send(null).catch(() => {}) },
    )) {
      if (!isOfCluster(event)) await send(event);
      lastSent.set(reader, event.Id);
    }
    return [];
  });
}

/**
 * Merges this manager's events with those of all other nodes. Past events are sorted by time. Throws the same
 * errors as EventLog.follow(), synchronously rather than on first iteration.
 */
export function clusterEvents(parts: EventParts, query: EventQuery): AsyncIterable<Event> {
  const { node, events, clock } = parts;
  const done = new AbortController();
  const signal = AbortSignal.any([query.signal, done.signal]);
  const own = events.follow(
    { ...query, signal },
    { hostname: node.questions.hostnameOf(node.questions.own) },
  );
  const since = timeText(query.since === undefined ? clock.now() : events.timeOf(query.since));
  const until =
    query.until === undefined ? Number.POSITIVE_INFINITY : parseTime("until", query.until, clock.now());
  return merged(parts, own, { since, until, filters: query.filters, signal }, () => done.abort());
}

async function* merged(
  { node, clock, random }: EventParts,
  own: AsyncIterable<Event>,
  { since, until, filters, signal }: { since: string; until: number; filters: Filters; signal: AbortSignal },
  end: () => void,
): AsyncIterable<Event> {
  const { questions, records, manager } = node;
  const waiting: Event[] = [];
  const others = records.nodes.map(({ id }) => id).filter((id) => id !== questions.own);
  const awaited = new Set(others.filter((id) => answers(manager.statusOf(id))));
  for (const id of others.filter((other) => !awaited.has(other)))
    waiting.push(missing(questions.hostnameOf(id), `it is ${manager.statusOf(id).state}`, clock));
  let wake = () => {};
  let waitingBytes = 0;
  const add = async (event: Event) => {
    while (waitingBytes > mostWaiting.bytes && !signal.aborted) await clock.sleep(mostWaiting.everyMs);
    waiting.push(event);
    waitingBytes += JSON.stringify(event).length;
    wake();
  };
  const readOthers = async () => {
    const asking = { nodes: "others", silenceMs: Number.POSITIVE_INFINITY, signal } as const;
    const body = { reader: newId(random), since, filters };
    for await (const { node: id, items, failure } of questions.ask(eventsQuestion, body, asking)) {
      const hostname = questions.hostnameOf(id);
      for (const event of wantedOf(items, hostname, { until, filters })) await add(event);
      if (failure !== undefined) await add(missing(hostname, failure, clock));
      if (failure !== undefined || items.includes(null)) awaited.delete(id);
    }
  };
  const readOwn = async () => {
    for await (const event of own) await add(event);
  };
  let isOver = false;
  // Only the local stream ends the merge normally. Remote streams can end it only with an error.
  const reading = Promise.race([readOwn(), readOthers().then(() => new Promise(() => {}))]).finally(() => {
    isOver = true;
    wake();
  });
  reading.catch(() => {}); // awaited below
  try {
    await waitUntil(clock, { withinMs: earlierMs, everyMs: 10 }, () => awaited.size === 0 || signal.aborted);
    waiting.sort((a, b) => Date.parse(a.Time) - Date.parse(b.Time));
    for (const id of signal.aborted ? [] : awaited)
      waiting.push(missing(questions.hostnameOf(id), "it has not answered yet", clock));
    while (!isOver || waiting.length > 0) {
      if (waiting.length === 0)
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      waitingBytes = 0;
      yield* waiting.splice(0);
    }
    await reading;
  } finally {
    end();
  }
}

/** Prepares a remote node's events for the reader. Reapplies filters, since the node is untrusted. */
function wantedOf(
  items: readonly (Event | null)[],
  hostname: string,
  { until, filters }: { readonly until: number; readonly filters: Filters },
): readonly Event[] {
  return (
    items
      .flatMap((event) =>
        event !== null && Date.parse(event.Time) <= until ? withNode(event, hostname) : [],
      )
      .filter(eventFilter(filters))
      // Event IDs are node-local, so use a timestamp as the cursor. Subtract 1 ms because events can share
      // one.
      .map((event) => ({ ...event, Id: timeText(Date.parse(event.Time) - 1) }))
  );
}

function missing(node: string, reason: string, clock: Clock): Event {
  const Time = timeText(clock.now());
  return {
    Id: Time,
    Time,
    Type: "daemon",
    Action: "events-missing",
    Actor: { Id: "", Name: node, Attributes: { node, reason } },
  };
}
