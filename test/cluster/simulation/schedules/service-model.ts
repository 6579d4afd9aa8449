import { ServiceSpec } from "../../../../src/api/index.ts";
import type { MemoryHost } from "../memory-cluster.ts";

/** One requested configuration of a service. */
export interface ServiceConfig {
  readonly replicas: number;
  /** Incremented on each update. Every generation has a different secret. */
  readonly generation: number;
}

/** A request to create, update or remove a service. */
interface Change {
  /** Undefined for a removal. */
  readonly config: ServiceConfig | undefined;
  /**
   * When the command completed, in ms since the Unix epoch. Infinity for a pending or failed command, because
   * either may still take effect.
   */
  until: number;
}

/** The immutable properties of a simulated service. */
export interface ServiceKind {
  readonly name: string;
  readonly mode: "replicated" | "global";
  readonly network: string;
  readonly constraints: readonly string[];
  /** The hosts that satisfy the constraints. */
  readonly hosts: readonly MemoryHost[];
  readonly startsFirst: boolean;
  /** The kind of volume that the tasks write to. */
  readonly storage: "none" | "local" | "network";
  readonly failover: "auto" | "manual" | undefined;
}

/** Prefix of the environment variable set on every task. The value is `SERVICE-GENERATION`. */
export const secretPrefix = "SECRET=";

/** Parses the service name and generation from a task's environment. */
export function readSecret(env: readonly string[]): { readonly name: string; readonly generation: number } {
  const [name = "", generation] = (env[0] ?? "").slice(secretPrefix.length).split("-");
  return { name, generation: Number(generation) };
}

/** The expected state of a service, tracked independently of the managers. */
export class ServiceModel {
  readonly kind: ServiceKind;
  readonly #changes: Change[] = [];

  constructor(kind: ServiceKind) {
    this.kind = kind;
  }

  /** The last requested configuration. Undefined after a removal. */
  get last(): ServiceConfig | undefined {
    return this.#changes.at(-1)?.config;
  }

  /** The highest generation requested so far. */
  get generation(): number {
    return Math.max(0, ...this.#changes.map(({ config }) => config?.generation ?? 0));
  }

  /**
   * The configurations the managers may hold: the last confirmed one and all later ones. Undefined means that
   * the service does not exist.
   */
  get possible(): readonly (ServiceConfig | undefined)[] {
    const confirmed = this.#changes.findLastIndex(({ until }) => Number.isFinite(until));
    const configs = this.#changes.slice(Math.max(0, confirmed)).map(({ config }) => config);
    return confirmed < 0 ? [undefined, ...configs] : configs;
  }

  /** Records a command. Call the returned function with the current time if a manager confirms it. */
  begin(config: ServiceConfig | undefined): (now: number) => void {
    const change = { config, until: Number.POSITIVE_INFINITY };
    this.#changes.push(change);
    return (now) => {
      change.until = now;
    };
  }

  /** Whether a command has made a task obsolete. `created` is in ms since the Unix epoch. */
  obsoletes({
    slot,
    generation,
    created,
  }: {
    readonly slot: number;
    readonly generation: number;
    readonly created: number;
  }): boolean {
    return this.#changes.some(
      ({ config, until }) =>
        until >= created &&
        (config === undefined || config.generation > generation || config.replicas < slot),
    );
  }

  specOf({ replicas, generation }: ServiceConfig): ServiceSpec {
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
        Command: { Args: ["serve"], Env: [`${secretPrefix}${name}-${generation}`], Mounts },
        Networks: [{ Network: network }],
      },
      Failover: failover,
      Restart: { Delay: 1 },
      // A paused update would make the expected final task set ambiguous.
      Update: { Order: startsFirst ? "start-first" : "stop-first", FailureAction: "continue", Monitor: 1 },
    });
  }
}
