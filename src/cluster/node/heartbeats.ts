import { type Clock, deepEqual, type Id, newId, type Random } from "../../core/index.ts";
import { defaultTimes, heartbeatsPerTimeout } from "../manager/node-status.ts";
import { type EntryText, type Goodbye, goodbyeBytes, type Heartbeat, mostEndpoints } from "../protocol.ts";
import type { Managers } from "./managers.ts";
import type { NodeRecords } from "./node-records.ts";
import type { Problems } from "./problems.ts";

/** The parts of a node that {@link Heartbeats} uses. */
export interface HeartbeatsInit {
  readonly records: NodeRecords;
  readonly managers: Managers;
  readonly problems: Problems;
  readonly clock: Clock;
  readonly random: Random;
  /** Returns what the node has to say now. */
  readonly words: () => Omit<Heartbeat, "Run">;
}

/** How long a daemon that ends waits for a manager, in ms. */
const goodbyeMs = 2500;
/** The longest pause after a heartbeat that no manager has got, in ms. */
const retryMs = 1000;

/** Tells a manager again and again that this node is alive, and at last that its daemon ends. */
export class Heartbeats {
  readonly #init: HeartbeatsInit;
  readonly #run: Id;
  #sent: Omit<Heartbeat, "Run"> | undefined;
  #pause = new AbortController();
  /** The time between two heartbeats with which the last pause began, in ms. */
  #pausedFor = 0;

  constructor(init: HeartbeatsInit) {
    this.#init = init;
    this.#run = newId(init.random);
  }

  /** Sends heartbeats until `signal` fires. Never rejects. */
  async run(signal: AbortSignal): Promise<void> {
    const { problems, clock } = this.#init;
    signal.addEventListener("abort", () => this.#pause.abort(), { once: true });
    while (!signal.aborted) {
      this.#pause = new AbortController();
      const began = clock.monotonic();
      await problems.attempt("heartbeats", () => this.#send());
      const everyMs = this.#everyMs;
      this.#pausedFor = everyMs;
      const pauseMs = problems.has("heartbeats") ? Math.min(everyMs, retryMs) : everyMs;
      if (!this.#pause.signal.aborted)
        await clock
          .sleep(Math.max(0, began + pauseMs - clock.monotonic()), this.#pause.signal)
          .catch(() => {}); // there is news, or the end
    }
  }

  /** Sends the next heartbeat at once if it has news, or if the cluster's timeout has changed. */
  hurry(): void {
    if (this.#pausedFor !== this.#everyMs || !deepEqual(this.#sent, this.#init.words())) this.#pause.abort();
  }

  /** Says that this node's daemon ends. Returns false if no manager has confirmed it in time. Throws a manager's errors. */
  async goodbye(Reason: Goodbye["Reason"], entries: readonly EntryText[]): Promise<boolean> {
    const { managers, clock } = this.#init;
    let bytes = 0;
    const Endpoints = entries.slice(0, mostEndpoints).filter((entry) => {
      bytes += Buffer.byteLength(JSON.stringify(entry));
      return bytes <= goodbyeBytes;
    });
    const done = new AbortController();
    const said = managers.ask((manager) => manager.goodbye({ Run: this.#run, Reason, Endpoints }));
    return Promise.race([
      said.then(() => true),
      clock.sleep(goodbyeMs, done.signal).then(() => false),
    ]).finally(() => done.abort());
  }

  get #everyMs(): number {
    return (this.#init.records.fabric?.times ?? defaultTimes).heartbeatTimeout / heartbeatsPerTimeout;
  }

  #send(): Promise<void> {
    const words = this.#init.words();
    this.#sent = words;
    return this.#init.managers.ask((manager) => manager.heartbeat({ Run: this.#run, ...words }));
  }
}
