import { ServiceSpec } from "../../../../src/api/index.ts";
import type { MemoryHost } from "../memory-cluster.ts";

/** One configuration of a service. */
export interface Order {
  readonly replicas: number;
  /** Counts the updates. Each has another secret. */
  readonly edition: number;
}

/** A command that the schedule has given about a service. */
interface Change {
  /** Undefined for a removal. */
  readonly order: Order | undefined;
  /** When the command ended, in ms since 1970. Infinity while it runs, and if it has failed: it may still take effect. */
  until: number;
}

/** What never changes about a service of a schedule. */
export interface ServiceKind {
  readonly name: string;
  readonly mode: "replicated" | "global";
  readonly network: string;
  readonly constraints: readonly string[];
  /** The hosts that fulfil the constraints. */
  readonly hosts: readonly MemoryHost[];
  readonly startsFirst: boolean;
  /** The volume that its tasks write to, if any. */
  readonly storage: "none" | "local" | "network";
  readonly failover: "auto" | "manual" | undefined;
}

/** The beginning of the variable that every task has. Its value is `SERVICE-EDITION`. */
export const secretPrefix = "SECRET=";

/** Returns the service and the edition that a task's variables belong to. */
export function readSecret(env: readonly string[]): { readonly name: string; readonly edition: number } {
  const [name = "", edition] = (env[0] ?? "").slice(secretPrefix.length).split("-");
  return { name, edition: Number(edition) };
}

/** A service as the schedule has ordered it, whatever the managers think. */
export class OrderedService {
  readonly kind: ServiceKind;
  readonly #changes: Change[] = [];

  constructor(kind: ServiceKind) {
    this.kind = kind;
  }

  /** The last order. Undefined after a removal. */
  get last(): Order | undefined {
    return this.#changes.at(-1)?.order;
  }

  /** The highest edition that was ever ordered. */
  get edition(): number {
    return Math.max(0, ...this.#changes.map(({ order }) => order?.edition ?? 0));
  }

  /** What the managers may have: the last order that they have confirmed, and all later ones. Undefined stands for no service. */
  get possible(): readonly (Order | undefined)[] {
    const confirmed = this.#changes.findLastIndex(({ until }) => Number.isFinite(until));
    const orders = this.#changes.slice(Math.max(0, confirmed)).map(({ order }) => order);
    return confirmed < 0 ? [undefined, ...orders] : orders;
  }

  /** Notes a command. The caller calls the result with the time, if a manager confirms the command. */
  begin(order: Order | undefined): (now: number) => void {
    const change = { order, until: Number.POSITIVE_INFINITY };
    this.#changes.push(change);
    return (now) => {
      change.until = now;
    };
  }

  /** Whether a command has made a task needless. `created` is in ms since 1970. */
  dismisses({
    slot,
    edition,
    created,
  }: {
    readonly slot: number;
    readonly edition: number;
    readonly created: number;
  }): boolean {
    return this.#changes.some(
      ({ order, until }) =>
        until >= created && (order === undefined || order.edition > edition || order.replicas < slot),
    );
  }

  specOf({ replicas, edition }: Order): ServiceSpec {
    const { name, mode, network, constraints, startsFirst, storage, failover } = this.kind;
    const Options = storage === "network" ? { type: "nfs", device: "nas:/export" } : {};
    const Mounts =
      storage === "none" ? [] : [{ Type: "volume", Source: name, Target: "/data", Volume: { Options } }];
    return ServiceSpec.parse({
      Name: name,
      Mode: mode,
      ...(mode === "replicated" && { Replicas: replicas }),
      Constraints: constraints,
      Container: {
        Command: { Args: ["serve"], Env: [`${secretPrefix}${name}-${edition}`], Mounts },
        Networks: [{ Network: network }],
      },
      Failover: failover,
      Restart: { Delay: 1 },
      // An update that pauses would leave it open which tasks have to run at the end.
      Update: { Order: startsFirst ? "start-first" : "stop-first", FailureAction: "continue", Monitor: 1 },
    });
  }
}
