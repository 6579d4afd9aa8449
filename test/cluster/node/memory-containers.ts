import { Events, type Id } from "../../../src/core/index.ts";
import type { Timers } from "../../../src/gossip/index.ts";
import type { StoredVolume } from "../../../src/services/agent/executor.ts";
import type { FilledTask } from "../../../src/services/placeholders.ts";

/** The container of a task on a host in memory. */
export interface MemoryContainer {
  readonly task: Id;
  readonly service: Id;
  readonly slot: number;
  /** When a manager created the task, in ms since 1970. */
  readonly created: number;
  /** Also the name of its sandbox. */
  readonly name: string;
  /** The variables, each as NAME=value. */
  readonly env: readonly string[];
  /** The exit status. Undefined while the container runs, and null if it has ended without a status. */
  readonly status?: number | null;
}

/** The start or the end of a container. */
export interface ContainerEvent extends MemoryContainer {
  readonly event: "start" | "stop";
  /** The virtual time, in ms. */
  readonly time: number;
}

/** The containers of a host in memory. They outlive its daemon. */
export class MemoryContainers {
  /** The host's named volumes. */
  readonly volumes = new Map<string, StoredVolume>();
  /** Fires when a container has started. */
  readonly starts = new Events<MemoryContainer>();
  /** Fires when a container has ended. */
  readonly ends = new Events<MemoryContainer>();
  /** The names of the sandboxes that were opened for tasks and may still exist. A crash can leave one without a container. */
  readonly sandboxes = new Set<string>();
  readonly #time: Timers;
  readonly #containers = new Map<string, MemoryContainer>();
  readonly #history: ContainerEvent[] = [];

  constructor(time: Timers) {
    this.#time = time;
  }

  /** All starts and stops, the oldest first. */
  get history(): readonly ContainerEvent[] {
    return this.#history;
  }

  /** Returns the containers that were not removed, also those that have ended. */
  all(): readonly MemoryContainer[] {
    return [...this.#containers.values()];
  }

  running(): readonly MemoryContainer[] {
    return this.all().filter(({ status }) => status === undefined);
  }

  get(task: string): MemoryContainer | undefined {
    return this.#containers.get(task);
  }

  start({ id, service, slot, created, name, container: spec }: FilledTask): void {
    const container = { task: id, service, slot, created, name, env: spec.Command.Env };
    this.#record("start", container);
    this.starts.emit(container);
  }

  /** Ends a task's command. Does nothing if it does not run. */
  exit(task: string, status: number | null): void {
    const container = this.get(task);
    if (container === undefined || container.status !== undefined) return;
    const ended = { ...container, status };
    this.#record("stop", ended);
    this.ends.emit(ended);
  }

  /** Forgets a container that has ended. */
  remove(task: string): void {
    this.#containers.delete(task);
  }

  #record(event: ContainerEvent["event"], container: MemoryContainer): void {
    this.#containers.set(container.task, container);
    this.#history.push({ ...container, event, time: this.#time.monotonic() });
  }
}
