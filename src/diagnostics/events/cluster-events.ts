import { z } from "zod";
import { Event, type EventQuery, Filters } from "../../api/index.ts";
import { type ClusterNode, isResponsive, nodeMethod } from "../../cluster/index.ts";
import { type Clock, parseTime, timeText, waitUntil } from "../../core/index.ts";
import { type EventLog, eventFilter, isClusterEvent, withNode } from "./event-log.ts";

/** RPC that streams a node's local events. A `null` item marks the end of the backlog. */
const eventsRpc = nodeMethod({
  name: "events",
  body: z.object({ since: z.string(), filters: Filters }),
  item: Event.extend({ Time: z.iso.datetime() })
    .refine((event) => !isClusterEvent(event))
    .nullable(),
  resume: (body, event) => (event === null ? body : { ...body, since: event.Id }),
});

/** How long to wait for other nodes to send their event backlog. */
const backlogTimeoutMs = 3000;
/** While the event buffer exceeds `bytes`, producers pause and recheck every `intervalMs`. */
const maxBuffer = { bytes: 16_000_000, intervalMs: 50 } as const;

export interface EventDeps {
  readonly node: Pick<ClusterNode, "nodeRpc" | "records" | "manager">;
  readonly events: EventLog;
  readonly clock: Clock;
}

/** Registers the RPC handler that streams this host's events to a manager. */
export function serveEvents({ node, events }: EventDeps): void {
  node.nodeRpc.handle(eventsRpc, async ({ since, filters }, signal, send) => {
    const hostname = node.nodeRpc.hostnameOf(node.nodeRpc.own);
    // Errors from `send(null)` can be ignored, because a failed send aborts `signal` and ends this loop.
    for await (const event of events.follow(
      { since, filters, signal },
      { hostname, onCaughtUp: () => void send(null).catch(() => {}) },
    )) {
      if (!isClusterEvent(event)) await send(event);
    }
    return [];
  });
}

/**
 * Merges this manager's events with those of all other nodes. Past events are sorted by time. Throws the same
 * errors as EventLog.follow(), synchronously rather than on first iteration.
 */
export function clusterEvents(deps: EventDeps, query: EventQuery): AsyncIterable<Event> {
  const { node, events, clock } = deps;
  const done = new AbortController();
  const signal = AbortSignal.any([query.signal, done.signal]);
  const local = events.follow({ ...query, signal }, { hostname: node.nodeRpc.hostnameOf(node.nodeRpc.own) });
  const since = timeText(query.since === undefined ? clock.now() : events.timeOf(query.since));
  const until =
    query.until === undefined ? Number.POSITIVE_INFINITY : parseTime("until", query.until, clock.now());
  return merged(deps, local, { since, until, filters: query.filters, signal }, () => done.abort());
}

async function* merged(
  { node, clock }: EventDeps,
  local: AsyncIterable<Event>,
  { since, until, filters, signal }: { since: string; until: number; filters: Filters; signal: AbortSignal },
  end: () => void,
): AsyncIterable<Event> {
  const { nodeRpc, records, manager } = node;
  const buffer: Event[] = [];
  const others = records.nodes.map(({ id }) => id).filter((id) => id !== nodeRpc.own);
  const awaited = new Set(others.filter((id) => isResponsive(manager.statusOf(id))));
  for (const id of others.filter((other) => !awaited.has(other)))
    buffer.push(missingEvent(nodeRpc.hostnameOf(id), `node is ${manager.statusOf(id).state}`, clock));
  let wake = () => {};
  let bufferBytes = 0;
  const add = async (event: Event) => {
    while (bufferBytes > maxBuffer.bytes && !signal.aborted) await clock.sleep(maxBuffer.intervalMs);
    buffer.push(event);
    bufferBytes += JSON.stringify(event).length;
    wake();
  };
  const readRemote = async () => {
    const connected = new Set<string>(); // the other nodes are reported when the stream starts
    const options = { nodes: "others", idleMs: Number.POSITIVE_INFINITY, signal } as const;
    const body = { since, filters };
    for await (const { node: id, items, failure, outage } of nodeRpc.stream(eventsRpc, body, options)) {
      const hostname = nodeRpc.hostnameOf(id);
      for (const event of filterRemote(items, hostname, { until, filters })) await add(event);
      if (items.length > 0) connected.add(id);
      if (outage !== undefined && connected.has(id)) await add(missingEvent(hostname, outage, clock));
      if (failure !== undefined) await add(missingEvent(hostname, failure, clock));
      if (failure !== undefined || items.includes(null)) awaited.delete(id);
    }
  };
  const readLocal = async () => {
    for await (const event of local) await add(event);
  };
  let isOver = false;
  // Only the local stream ends the merge normally. Remote streams can end it only with an error.
  const reading = Promise.race([readLocal(), readRemote().then(() => new Promise(() => {}))]).finally(() => {
    isOver = true;
    wake();
  });
  reading.catch(() => {}); // awaited below
  try {
    await waitUntil(
      clock,
      { timeoutMs: backlogTimeoutMs, intervalMs: 10 },
      () => awaited.size === 0 || signal.aborted,
    );
    buffer.sort((a, b) => Date.parse(a.Time) - Date.parse(b.Time));
    for (const id of signal.aborted ? [] : awaited)
      buffer.push(missingEvent(nodeRpc.hostnameOf(id), "node has not responded yet", clock));
    while (!isOver || buffer.length > 0) {
      if (buffer.length === 0)
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      bufferBytes = 0;
      yield* buffer.splice(0);
    }
    await reading;
  } finally {
    end();
  }
}

/** Prepares a remote node's events for the reader. Reapplies filters, since the node is untrusted. */
function filterRemote(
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
      // Event IDs are node-local, so resume by timestamp. Subtract 1 ms to include events with the same
      // timestamp.
      .map((event) => ({ ...event, Id: timeText(Date.parse(event.Time) - 1) }))
  );
}

function missingEvent(node: string, reason: string, clock: Clock): Event {
  const Time = timeText(clock.now());
  return {
    Id: Time,
    Time,
    Type: "daemon",
    Action: "events-missing",
    Actor: { Id: "", Name: node, Attributes: { node, reason } },
  };
}
