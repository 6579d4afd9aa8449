import { PassThrough } from "node:stream";
import type { VolumeCreate } from "../../../../src/api/index.ts";
import type { AttachedProcess } from "../../../../src/core/index.ts";
import type { ExecutorContainer } from "../../../../src/services/agent/executor.ts";
import { type FilledTask, serviceNameOf } from "../../../../src/services/index.ts";
import { MemoryExecutor, type MemoryExecutorInit } from "../memory-executor.ts";
import type { Machine } from "./machine.ts";

/** Longer than it takes to start a task, so that a replacement that doesn't wait overlaps the old task. */
const stopMs = 150;

/** Runs tasks whose containers write to a {@link Machine}'s disk. */
export class WritingExecutor extends MemoryExecutor {
  readonly #machine: Machine;
  readonly #init: MemoryExecutorInit;

  constructor(machine: Machine, init: MemoryExecutorInit) {
    super(init);
    this.#machine = machine;
    this.#init = init;
  }

  override async pull(image: string): Promise<void> {
    this.#machine.pull(image);
  }

  override async usersOf(volume: string): Promise<readonly string[]> {
    return this.#machine.usersOf(volume);
  }

  override async prepareVolume(volume: VolumeCreate): Promise<void> {
    this.#machine.createVolume(volume);
  }

  async removeVolume(name: string): Promise<void> {
    this.#machine.removeVolume(name);
  }

  override async start(task: FilledTask): Promise<void> {
    await this.#start(task, "task", task.slot);
  }

  override async startAttached(task: FilledTask): Promise<AttachedProcess> {
    await this.#start(task, "one-off", 0);
    return {
      input: new PassThrough(),
      async *output() {},
      exitStatus: async () => 0,
      resize: () => {},
      kill: () => {},
      detach: () => {},
    };
  }

  override async find(task: string): Promise<ExecutorContainer | undefined> {
    const container = await super.find(task);
    const name = this.#init.containers.get(task)?.name;
    if (container === undefined || name === undefined) return undefined;
    return {
      ...container,
      stop: async (signal) => {
        await this.#init.life.clock.sleep(stopMs);
        await container.stop(signal);
      },
      remove: async () => {
        await container.remove();
        this.#machine.remove(name);
      },
    };
  }

  async #start(task: FilledTask, kind: "task" | "one-off", slot: number): Promise<void> {
    await super.start(task);
    const command = task.container.Command;
    this.#machine.start(
      { kind, name: task.name, service: serviceNameOf(task), slot, command },
      command.Mounts,
    );
  }
}
