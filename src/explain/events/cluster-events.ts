import { z } from "zod";
import { Event, type EventQuery, Filters } from "../../api/index.ts";
import { answers, type ClusterNode, question } from "../../cluster/index.ts";
import { type Clock, newId, parseTime, type Random, timeText, waitUntil } from "../../core/index.ts";
import { type EventLog, eventFilter, isOfCluster, withNode } from "./event-log.ts";

/** Asks a node for the events of its own host. The item `null` says that it has sent all earlier ones. */
const eventsQuestion = question({
  name: "events",
  body: z.object({ reader: z.string(), since: z.string(), filters: Filters }),
  item: Event.extend({ Time: z.iso.datetime() })
    .refine((event) => !isOfCluster(event))
    .nullable(),
});

/** How long a reader waits for the earlier events of the other nodes, in ms. */
const earlierMs = 3000;
/** While so many bytes of events wait for a reader, the nodes have to wait too. They look again after some ms. */
const mostWaiting = { bytes: 16_000_000, everyMs: 50 } as const;
/** A host remembers for so many readers how far they have got. */
const mostReaders = 64;

/** The parts of a daemon that the events of a cluster need. */
export interface EventParts {
  readonly node: Pick<ClusterNode, "questions" | "records" | "manager">;
  readonly events: EventLog;
  readonly clock: Clock;
  readonly random: Random;
}

/** Lets this host send its events to a manager. */
export function answerEvents({ node, events }: EventParts): void {
  // A host that leaves its cluster and joins again gets the open questions once more.
  const lastSent = new Map<string, string>();
  node.questions.answer(eventsQuestion, async ({ reader, since: first, filters }, signal, send) => {
    const since = lastSent.get(reader) ?? first;
    lastSent.set(reader, since);
    for (const old of [...lastSent.keys()].slice(0, -mostReaders)) lastSent.delete(old);
    const hostname = node.questions.hostnameOf(node.questions.own);
    // If a batch cannot be posted, `signal` ends this loop. So the error of `send(null)` is not needed.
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
 * Yields this manager's events together with those of all other nodes. The earlier ones come in the order of their times. Throws as
 * EventLog.follow() does, and before the first item is asked for.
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
  // The other nodes' events never end by themselves, so only their error counts.
  const reading = Promise.race([readOwn(), readOthers().then(() => new Promise(() => {}))]).finally(() => {
    isOver = true;
    wake();
  });
  reading.catch(() => {}); // it is awaited below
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

/** Returns the events of another node as a reader gets them. The node may lie, so the filters count here once more. */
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
      // An id works as `since` only on its own node, and a time on all. Several events may share a millisecond.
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
