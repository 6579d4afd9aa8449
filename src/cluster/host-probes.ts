import { connect } from "node:net";
import { type Clock, systemClock, systemRandom } from "../core/index.ts";
import type { SocketAddress } from "../gossip/index.ts";
import { answersEcho } from "../kernel/index.ts";

/** What a host does with a new TCP connection. `refused`: its kernel answers, but no daemon listens. */
export type ProbeResult = "accepted" | "refused" | "silent";

/** When a host has last been sent a probe, answered one and accepted one, in ms of the monotonic clock. */
export interface HostSigns {
  readonly sent: number;
  readonly answered: number;
  readonly accepted: number;
  /** Since when it has refused every probe. Infinity if it does not refuse now. */
  readonly refusedSince: number;
}

/** The time between two probes of a host, and how long each waits for the answer, in ms. */
export const probeEveryMs = 500;
const probeTimeoutMs = 2000;

const never = Number.NEGATIVE_INFINITY;
const notYet = Number.POSITIVE_INFINITY;
const noSigns: HostSigns = { sent: never, answered: never, accepted: never, refusedSince: notYet };

/**
 * Asks the kernels of silent nodes whether they answer. A probe is a TCP connection to the port of the gossip. Firewalls between
 * the nodes have to let it pass anyway, which is not true of ICMP.
 */
export class HostProbes {
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #send: (to: SocketAddress) => Promise<ProbeResult>;
  readonly #hosts = new Map<string, { -readonly [Sign in keyof HostSigns]: number }>();

  constructor(clock: Pick<Clock, "monotonic">, send: (to: SocketAddress) => Promise<ProbeResult>) {
    this.#clock = clock;
    this.#send = send;
  }

  /** Returns what the probes of a name have found. */
  signsOf(name: string): HostSigns {
    return this.#hosts.get(name) ?? noSigns;
  }

  /** Notes that a host's daemon runs, so that its earlier refusals count no more. */
  forgetRefusals(name: string): void {
    const host = this.#hosts.get(name);
    if (host !== undefined) host.refusedSince = notYet;
  }

  /** Sends a probe, unless the target has just got one. Does not wait: returns what earlier probes of this name have found. */
  probe(name: string, to: SocketAddress): HostSigns {
    const host = this.#hosts.get(name) ?? { ...noSigns };
    this.#hosts.set(name, host);
    const now = this.#clock.monotonic();
    if (now - host.sent >= probeEveryMs * 0.8) {
      host.sent = now;
      void this.#send(to).then((result) => {
        if (result !== "silent") host.answered = this.#clock.monotonic();
        if (result === "accepted") host.accepted = host.answered;
        host.refusedSince = result === "refused" ? Math.min(host.refusedSince, host.answered) : notYet;
      });
    }
    return host;
  }
}

/**
 * Opens a TCP connection and closes it without a byte. If nothing answers, an ICMP echo decides: the kernel ignores new connections
 * while a stalled daemon's queue of them is full, and any machine can fill it. Never rejects.
 */
export async function probeHost(to: SocketAddress): Promise<ProbeResult> {
  const result = await probePort(to);
  if (result !== "silent") return result;
  const echo = answersEcho(to.address, { clock: systemClock, random: systemRandom });
  const isThere = await echo.catch(() => false); // a host to which no route leads does not answer
  return isThere ? "accepted" : "silent";
}

function probePort({ address, port }: SocketAddress): Promise<ProbeResult> {
  return new Promise((resolve) => {
    const socket = connect({ host: address, port, timeout: probeTimeoutMs }).unref();
    const end = (result: ProbeResult) => {
      socket.destroy();
      resolve(result);
    };
    socket.once("connect", () => end("accepted"));
    socket.once("timeout", () => end("silent"));
    socket.once("error", ({ code }: NodeJS.ErrnoException) =>
      end(code === "ECONNREFUSED" ? "refused" : "silent"),
    );
  });
}
