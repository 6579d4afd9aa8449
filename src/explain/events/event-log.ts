import type { EventQuery, NewEvent } from "../../api/index.ts";
import { Event, type FilterKeys, filterBy, hasLabel, parseWord } from "../../api/index.ts";
import type { ControllerEvent } from "../../cnm/index.ts";
import type { DaemonLog } from "../../core/index.ts";
import {
  type Clock,
  messageOf,
  newId,
  parseTime,
  type Random,
  shortId,
  timeText,
  WeftError,
} from "../../core/index.ts";

/** The number of events that are kept, so that clients can continue after a break. */
const maxEvents = 10_000;

const filterKeys: FilterKeys<Event> = {
  type: {
    read: (value) => {
      const wanted = parseWord("type", value, Event.shape.Type.options);
      return ({ Type }) => Type === wanted;
    },
  },
  event: ({ Action }, value) => Action === value,
  network: ({ Type, Actor }, value) =>
    Type === "network" ? isActor(Actor, value) : Actor.Attributes.network === value,
  container: ({ Type, Actor }, value) =>
    Type === "container" ? isActor(Actor, value) : Actor.Attributes.container === value,
  node: ({ Type, Actor }, value) =>
    Type === "node" ? isActor(Actor, value) : Actor.Attributes.node === value,
  service: ({ Type, Actor }, value) =>
    Type === "service" ? isActor(Actor, value) : Actor.Attributes.service === value,
  label: ({ Actor }, value) => hasLabel(Actor.Attributes, value),
};

/**
 * Returns an id that distinguishes the events of one run of the daemon: 12 hexadecimal digits, at least one of them a
 * letter. Digits alone would look like a time.
 */
export function newRunId(random: Random): string {
  for (;;) {
    const run = shortId(newId(random));
    if (/[a-f]/.test(run)) return run;
  }
}

/** Returns whether an event passes some filters. Throws INVALID_OPTION. */
export function eventFilter(filters: EventQuery["filters"]): (event: Event) => boolean {
  return filterBy(filters, filterKeys);
}

/** Whether an event comes from the managers' records. The other events are those of one host. */
export function isOfCluster({ Type }: Pick<Event, "Type">): boolean {
  return Type === "node" || Type === "service" || Type === "task" || Type === "cluster";
}

/** What a reader of a whole cluster needs. */
interface ClusterReading {
  /** It becomes the attribute `node` of the host's own events. */
  readonly hostname: string;
  /** Called once, when all earlier events have been read. */
  readonly onWait?: () => void;
}

/** The latest events of this run of the daemon. Clients can follow it. */
export class EventLog {
  readonly #clock: Pick<Clock, "now" | "sleep">;
  /** The result of {@link newRunId}. An event's id is this id, a dot and a number. */
  readonly #run: string;
  readonly #events: Event[] = [];
  /** The number of the first event that is kept. */
  #first = 1;
  readonly #readers = new Set<() => void>();

  constructor(clock: Pick<Clock, "now" | "sleep">, run: string) {
    this.#clock = clock;
    this.#run = run;
  }

  /** Adds an event and wakes the readers. */
  add({ Type, Action, Actor }: NewEvent): void {
    const number = this.#first + this.#events.length;
    this.#events.push({
      Id: `${this.#run}.${number}`,
      Time: timeText(this.#clock.now()),
      Type,
      Action,
      Actor: { Id: Actor.Id, Name: Actor.Name, Attributes: { ...Actor.Attributes } },
    });
    if (this.#events.length > 2 * maxEvents) {
      this.#events.splice(0, maxEvents);
      this.#first += maxEvents;
    }
    for (const wake of [...this.#readers]) wake();
  }

  /**
   * Yields the events after `since` that pass the filters, and then new events until `signal` fires or the time `until`
   * is reached. Throws INVALID_OPTION for an invalid filter, time or id. Throws EVENTS_LOST if events after `since` are
   * no longer kept, or if the reader falls so far behind.
   */
  follow({ since, until, filters, signal }: EventQuery, cluster?: ClusterReading): AsyncIterable<Event> {
    const passes = eventFilter(filters);
    const end = until === undefined ? undefined : parseTime("until", until, this.#clock.now());
    const from = since === undefined ? this.#first + this.#events.length : this.#after(since);
    return this.#read(from, passes, end, signal, cluster);
  }

  /** Returns a time before all events that may follow `since`, in ms since 1970. Throws as {@link follow} does. */
  timeOf(since: string): number {
    if (idParts(since) === undefined) return parseTime("since", since, this.#clock.now());
    const event = this.#events[Math.max(0, this.#after(since) - 1 - this.#first)];
    return event === undefined ? this.#clock.now() : Date.parse(event.Time) - 1;
  }

  async *#read(
    from: number,
    passes: (event: Event) => boolean,
    end: number | undefined,
    signal: AbortSignal,
    cluster: ClusterReading | undefined,
  ): AsyncIterable<Event> {
    let onWait = cluster?.onWait;
    for (let next = from; !signal.aborted; ) {
      if (next < this.#first) throw eventsLost();
      const event = this.#events[next - this.#first];
      if (event === undefined) {
        if (end !== undefined && this.#clock.now() >= end) return;
        onWait?.();
        onWait = undefined;
        await this.#wait(end, signal);
        continue;
      }
      next++;
      if (end !== undefined && Date.parse(event.Time) > end) return;
      const shown = cluster === undefined || isOfCluster(event) ? event : withNode(event, cluster.hostname);
      if (passes(shown)) yield shown;
    }
  }

  /** Resolves when there is a new event, when the time `end` is reached, or when `signal` fires. */
  async #wait(end: number | undefined, signal: AbortSignal): Promise<void> {
    const waiting = new AbortController();
    const woken = new Promise<void>((resolve) => {
      const wake = () => {
        this.#readers.delete(wake);
        signal.removeEventListener("abort", wake);
        resolve();
      };
      this.#readers.add(wake);
      signal.addEventListener("abort", wake, { once: true });
      if (end !== undefined)
        this.#clock.sleep(Math.max(0, end - this.#clock.now()), waiting.signal).then(wake, () => {});
    });
    await woken;
    waiting.abort();
  }

  /** Returns the number of the first event after an id or a time. */
  #after(since: string): number {
    const id = idParts(since);
    if (id !== undefined) {
      if (id.run !== this.#run) return this.#first; // the id is from an earlier run, so all events are newer
      if (id.number + 1 < this.#first) throw eventsLost();
      return id.number + 1;
    }
    const time = parseTime("since", since, this.#clock.now());
    const index = this.#events.findIndex((event) => Date.parse(event.Time) > time);
    return index < 0 ? this.#first + this.#events.length : this.#first + index;
  }
}

/** Returns undefined for a text that is no event's id. */
function idParts(text: string): { readonly run: string; readonly number: number } | undefined {
  const [, run, number] = /^([0-9a-z-]+)\.([0-9]+)$/.exec(text) ?? [];
  return run === undefined || /^[0-9]+$/.test(run) ? undefined : { run, number: Number(number) };
}

/** Returns an event with the name of the node on which it happened. */
export function withNode(event: Event, node: string): Event {
  return { ...event, Actor: { ...event.Actor, Attributes: { ...event.Actor.Attributes, node } } };
}

function isActor({ Id, Name }: Event["Actor"], value: string): boolean {
  return Name === value || (value !== "" && Id.startsWith(value));
}

/** Returns the error for a reader that is too far behind. */
function eventsLost(): WeftError {
  return new WeftError("EVENTS_LOST", `events were lost: the daemon keeps only the last ${maxEvents}`);
}

/** Reports an event of the controller in the daemon's log, and as an event of the host. */
export function reportControllerEvent(
  event: ControllerEvent,
  log: DaemonLog,
  add: (event: NewEvent) => void,
): void {
  const { what = "", ...facts } = factsOf(event);
  const level = ["address-conflict", "repaired", "states-lost"].includes(event.event) ? "warn" : "error";
  const err = "error" in event ? event.error : undefined;
  log[level]({ component: "model", what, ...facts, err }, event.event);
  add({ Type: "host", Action: event.event, Actor: { Id: "", Name: what, Attributes: facts } });
}

/** How much a "repaired" event lists. A program that deletes a thousand links should not fill the log. */
const maxListed = 10;

function factsOf(event: ControllerEvent): Readonly<Record<string, string>> {
  if (event.event === "repaired") {
    const { what, by } = event;
    const more = what.length > maxListed ? [`${what.length - maxListed} more`] : [];
    return {
      what: [...what.slice(0, maxListed), ...more].join("; "),
      ...(by === undefined ? {} : { by }),
    };
  }
  if (event.event === "address-conflict") {
    return {
      what: event.what,
      held: event.held.map(({ address, mac }) => `${address} by ${mac}`).join(", "),
      taken: event.taken.join(", "),
    };
  }
  if (event.event === "states-lost") return { what: "encrypted networks" };
  const error = messageOf(event.error);
  return "what" in event ? { what: event.what, error } : { error };
}
