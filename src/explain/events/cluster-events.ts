import { z } from "zod";
import { Event, type EventQuery, Filters } from "../../api/index.ts";
import { answers, type ClusterNode, question } from "../../cluster/index.ts";
import { type Clock, parseTime, timeText, waitUntil } from "../../core/index.ts";
import { type EventLog, eventsLost, isOfCluster, withNode } from "./event-log.ts";

/** Asks a node for the events of its own host. The item `null` says that it has sent all earlier ones. */
const eventsQuestion = question({
  name: "events",
  body: z.object({ since: z.string(), filters: Filters }),
  item: Event.extend({ Time: z.iso.datetime() })
    .refine((event) => !isOfCluster(event))
    .nullable(),
});

/** How long a reader waits for the earlier events of the other nodes, in ms. */
const earlierMs = 3000;
/** A reader that is so many events behind has lost some. */
const mostWaiting = 50_000;

/** The parts of a daemon that the events of a cluster need. */
export interface EventParts {
  readonly node: Pick<ClusterNode, "questions" | "records" | "manager">;
  readonly events: EventLog;
  readonly clock: Clock;
}

/** Lets this host send its events to a manager. */
export function answerEvents({ node, events }: EventParts): void {
  node.questions.answer(eventsQuestion, async ({ since, filters }, signal, send) => {
    const hostname = node.questions.hostnameOf(node.questions.own);
    // If a batch cannot be posted, `signal` ends this loop. So the error of `send(null)` is not needed.
    for await (const event of events.follow(
      { since, filters, signal },
      { hostname, onWait: () => void send(null).catch(() => {}) },
    ))
      if (!isOfCluster(event)) await send(event);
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
  { node, clock }: EventParts,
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
  const add = (event: Event) => {
    if (waiting.push(event) > mostWaiting) throw eventsLost();
    wake();
  };
  const readOthers = async () => {
    const asking = { nodes: "others", silenceMs: Number.POSITIVE_INFINITY, signal } as const;
    for await (const { node: id, items, failure } of questions.ask(
      eventsQuestion,
      { since, filters },
      asking,
    )) {
      const hostname = questions.hostnameOf(id);
      if (failure !== undefined || items.includes(null)) awaited.delete(id);
      if (failure !== undefined) add(missing(hostname, failure, clock));
      // A time works as `since` on every node, and an id only on its own.
      for (const event of items)
        if (event !== null && Date.parse(event.Time) <= until)
          add({ ...withNode(event, hostname), Id: event.Time });
    }
  };
  const readOwn = async () => {
    for await (const event of own) add(event);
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
      yield* waiting.splice(0);
    }
    await reading;
  } finally {
    end();
  }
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
