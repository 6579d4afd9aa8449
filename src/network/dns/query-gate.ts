import type { StartTimer, Timer } from "../../core/index.ts";
import type { Reply, Respond } from "./responder.ts";

/** If an engine never reports a container's names, DNS starts working without them after this long. */
const maxHoldMs = 15_000;
const maxQueuedQueries = 64;

type GateState = { readonly kind: "open" | "expired" } | { readonly kind: "holding"; readonly timer: Timer };

/**
 * Holds a sandbox's queries while its view is incomplete. Engines describe a container only after starting
 * it, and an earlier answer could send its first connection to another project's service.
 */
export class QueryGate {
  readonly #startTimer: StartTimer;
  readonly #queued: (() => void)[] = [];
  #state: GateState = { kind: "open" };

  constructor(startTimer: StartTimer) {
    this.#startTimer = startTimer;
  }

  /** Starts holding queries. Repeated calls don't extend the timeout. */
  hold(): void {
    if (this.#state.kind !== "open") return;
    const timer = this.#startTimer(maxHoldMs, () => this.#release("expired"));
    this.#state = { kind: "holding", timer };
  }

  open(): void {
    this.#release("open");
  }

  /** Wraps `respond` so that its queries pass through this gate. */
  guard(respond: Respond): Respond {
    return (message, transport) => {
      if (this.#state.kind !== "holding") return respond(message, transport);
      if (this.#queued.length >= maxQueuedQueries) return undefined; // the client will retry
      const copy = Buffer.from(message); // the listener reuses its buffer
      return new Promise<Reply>((resolve) => this.#queued.push(() => resolve(respond(copy, transport))));
    };
  }

  #release(kind: "open" | "expired"): void {
    if (this.#state.kind === "holding") this.#state.timer.stop();
    this.#state = { kind };
    for (const answer of this.#queued.splice(0)) answer();
  }
}
