import type { Timers } from "../../../src/cluster/gossip/index.ts";
import type { ContainerMounts, Writer } from "../../../src/containers/index.ts";
import { Events, type Id } from "../../../src/core/index.ts";
import type { StoredVolume } from "../../../src/services/agent/executor.ts";
import type { FilledTask } from "../../../src/services/model/placeholders.ts";
import type { ImageConfig } from "../../../src/services/model/protocol.ts";

export interface MemoryContainer {
  readonly task: Id;
  readonly service: Id;
  readonly slot: number;
  /** When the task was created, in ms since the Unix epoch. */
  readonly created: number;
  /** Also used as the sandbox name. */
  readonly name: string;
  /** Environment variables, as NAME=value. */
  readonly env: readonly string[];
  readonly spec: FilledTask["container"];
  /** What the container was started from. */
  readonly filled: FilledTask;
  /** The exit code. Undefined while running, and null if the code is unknown. */
  readonly status?: number | null;
}

export interface ContainerEvent extends MemoryContainer {
  readonly event: "start" | "stop";
  /** The virtual time, in ms. */
  readonly time: number;
}

/** A simulated host's containers, which outlive its daemon. */
export class MemoryContainers {
  readonly volumes = new Map<string, StoredVolume>();
  /** The defaults of the images that have any, by name without a digest. */
  readonly images = new Map<string, ImageConfig>();
  /** Running containers that are not tasks. */
  readonly foreign = new Set<Writer>();
  /** What the containers that are not tasks have mounted. */
  otherMounts: readonly ContainerMounts[] = [];
  /** Fires when a container starts. */
  readonly starts = new Events<MemoryContainer>();
  /** Fires when a container exits. */
  readonly exits = new Events<MemoryContainer>();
  /** Names of task sandboxes that may still exist. A crash can leave one without a container. */
  readonly sandboxes = new Set<string>();
  readonly #time: Timers;
  readonly #containers = new Map<string, MemoryContainer>();
  readonly #history: ContainerEvent[] = [];

  constructor(time: Timers) {
    this.#time = time;
  }

  /** All start and stop events, oldest first. */
  get history(): readonly ContainerEvent[] {
    return this.#history;
  }

  /** Returns all containers, including exited ones. */
  all(): readonly MemoryContainer[] {
    return [...this.#containers.values()];
  }

  running(): readonly MemoryContainer[] {
    return this.all().filter(({ status }) => status === undefined);
  }

  get(task: string): MemoryContainer | undefined {
    return this.#containers.get(task);
  }

  start(filled: FilledTask): void {
    const { id, service, slot, created, name, container: spec } = filled;
    const container = { task: id, service, slot, created, name, env: spec.Command.Env, spec, filled };
    this.#record("start", container);
    this.starts.emit(container);
  }

  /** Marks a task's container as exited. No-op if it is not running. */
  exit(task: string, status: number | null): void {
    const container = this.get(task);
    if (container === undefined || container.status !== undefined) return;
    const ended = { ...container, status };
    this.#record("stop", ended);
    this.exits.emit(ended);
  }

  /** Removes an exited container. */
  remove(task: string): void {
    this.#containers.delete(task);
  }

  #record(event: ContainerEvent["event"], container: MemoryContainer): void {
    this.#containers.set(container.task, container);
    this.#history.push({ ...container, event, time: this.#time.monotonic() });
  }
}
