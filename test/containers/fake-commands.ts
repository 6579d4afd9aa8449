import assert from "node:assert/strict";
import type { CommandRunner } from "../../src/containers/command-lifecycle.ts";
import type { Id } from "../../src/core/index.ts";
import type {
  Container,
  ContainerInit,
  EndOptions,
  FoundContainer,
  ProcessIdentity,
} from "../../src/runtime/index.ts";

/** A fake container process that runs until the test or weft stops it. */
export class FakeCommand implements Container {
  readonly id: Id;
  readonly process: ProcessIdentity;
  readonly exited: Promise<number | null>;
  readonly signals: string[] = [];
  readonly netnsPath: string;
  readonly #begin: () => void;
  #end: (status: number | null) => void = () => {};
  isOver = false;
  /** Ignore every signal except SIGKILL. The fake never escalates to SIGKILL automatically. */
  isDeaf = false;

  constructor(id: Id, pid: number, netnsPath: string, begin: () => void) {
    this.id = id;
    this.process = { pid, startTicks: pid * 10, bootId: "boot" };
    this.netnsPath = netnsPath;
    this.#begin = begin;
    this.exited = new Promise((resolve) => {
      this.#end = resolve;
    });
  }

  async start(): Promise<void> {
    this.#begin();
  }

  finish(code: number | null): void {
    this.isOver = true;
    this.#end(code);
  }

  async kill(signal: string): Promise<void> {
    this.signals.push(signal);
    if (signal === "SIGKILL") this.finish(137);
  }

  async end({ signal = "SIGTERM", abort }: EndOptions): Promise<number | null> {
    await this.kill(signal);
    if (!this.isOver && !this.isDeaf) this.finish(143);
    abort?.throwIfAborted();
    return new Promise((resolve, reject) => {
      abort?.addEventListener("abort", () => reject(abort.reason));
      this.exited.then(resolve, reject);
    });
  }
}

/** A fake container runtime. Like real containers, the fakes outlive the daemon. */
export class FakeCommands implements CommandRunner {
  /** Containers that have been created and have not exited, by PID. */
  readonly running = new Map<number, FakeCommand>();
  readonly removed: string[] = [];
  /** Error to throw from the next `create`. */
  refuse: Error | undefined;
  /** Error to throw from the next start, which happens after the container is recorded. */
  refuseLate: Error | undefined;
  #lastPid = 100;

  async create({ id, sandbox }: ContainerInit): Promise<Container> {
    assert.ok(id !== undefined);
    const refused = this.refuse;
    this.refuse = undefined;
    if (refused !== undefined) throw refused;
    const command: FakeCommand = new FakeCommand(id, ++this.#lastPid, sandbox.key, () => {
      const late = this.refuseLate;
      this.refuseLate = undefined;
      if (late === undefined) return;
      command.finish(127);
      throw late;
    });
    this.running.set(command.process.pid, command);
    void command.exited.then(() => this.running.delete(command.process.pid));
    return command;
  }

  /** Returns the single running container. Throws unless there is exactly one. */
  only(): FakeCommand {
    const [command, ...others] = this.running.values();
    if (command === undefined || others.length > 0) throw new Error(`${this.running.size} commands run`);
    return command;
  }

  async find(_id: Id, { pid }: ProcessIdentity): Promise<FoundContainer> {
    const container = this.running.get(pid);
    return container === undefined ? { state: "ended", status: null } : { state: "running", container };
  }

  async clear(id: Id): Promise<void> {
    for (const command of this.running.values()) if (command.id === id) command.finish(137);
    await new Promise(setImmediate);
  }

  async remove(id: Id): Promise<void> {
    await this.clear(id);
    this.removed.push(id);
  }

  async removeOthers(): Promise<void> {}
}
