// Docker and Podman can't delete a container's writable layer without its log. So when a task finishes, weft saves
// what the task's history needs in a file, and removes the container. The file has a line of JSON for the result, and
// one for each piece of the log.

import { createReadStream, existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import { type LogPiece, lineBatchesOf, linesOf } from "../../api/index.ts";
import { type Clock, ConcurrencyLimit, isId, listDir, systemCodeOf, WeftError } from "../../core/index.ts";
import type { ExecutorContainer } from "./executor.ts";

/** How much of the end of a log is kept, as saved. */
const maxLogBytes = 10 * 1024 * 1024;
/** How long the container stays after its log is saved, for those who are already reading it. */
const lingerMs = 2000;

type Log = AsyncIterable<readonly LogPiece[]> | readonly [];

const SavedResult = z.object({ exitCode: z.number().nullable(), wasOomKilled: z.boolean() });
/** The text is Latin-1, which keeps any bytes. */
const SavedPiece = z.object({ time: z.string(), stream: z.enum(["stdout", "stderr"]), text: z.string() });

/** What is left of the engine's containers for finished tasks, in one file for each task. */
export class FinishedContainers {
  readonly #dir: string;
  readonly #clock: Clock;
  /** A log is in memory while it is being saved. */
  readonly #saves = new ConcurrencyLimit(1);

  constructor(dir: string, clock: Clock) {
    this.#dir = dir;
    this.#clock = clock;
  }

  tasks(): readonly string[] {
    return listDir(this.#dir).filter(isId);
  }

  /** Saves an exited container's result and log, and removes it. Throws engine and file system errors. */
  async replace(task: string, container: ExecutorContainer, log: Log, signal: AbortSignal) {
    const result = { exitCode: await container.wait(signal), wasOomKilled: await container.wasOomKilled() };
    const isRemoved = await this.#saves.run(async () => {
      const text = [lineOf(result), ...(await endOf(log))].join("");
      try {
        this.#write(task, text);
        return false;
      } catch (error) {
        if (systemCodeOf(error) !== "ENOSPC") throw error;
        await container.remove(); // which is what makes room
        this.#write(task, text);
        return true;
      }
    });
    if (isRemoved) return;
    await this.#clock.sleep(lingerMs, signal);
    await container.remove();
  }

  /** Returns a stand-in for a task's container, if it was saved. `removeRest` cleans up after an interrupted save. */
  find(task: string, removeRest: () => Promise<void>): ExecutorContainer | undefined {
    const file = join(this.#dir, task);
    if (!isId(task) || !existsSync(file)) return undefined;
    const result = async () => {
      for await (const first of linesOf(createReadStream(file))) return SavedResult.parse(JSON.parse(first));
      throw new WeftError("INTERNAL", `${file} is empty`);
    };
    const refuse = () => Promise.reject(new WeftError("TASK_NOT_RUNNING", "the task has finished"));
    return {
      pid: undefined,
      isInEngine: true,
      volumes: () => [],
      endpoints: () => [],
      wait: async () => (await result()).exitCode,
      wasOomKilled: async () => (await result()).wasOomKilled,
      async *output() {
        let toSkip = 1; // the result
        for await (const lines of lineBatchesOf(createReadStream(file))) {
          yield lines.slice(toSkip).map(pieceOf);
          toSkip = 0;
        }
      },
      exec: refuse,
      execAttached: refuse,
      start: refuse,
      kill: refuse,
      stop: async () => {},
      discardFiles: removeRest,
      async remove() {
        await removeRest();
        rmSync(file, { force: true });
      },
    };
  }

  #write(task: string, text: string): void {
    const partial = join(this.#dir, "partial");
    mkdirSync(this.#dir, { recursive: true, mode: 0o700 });
    try {
      writeFileSync(partial, text, { mode: 0o600, flush: true });
      renameSync(partial, join(this.#dir, task));
    } finally {
      rmSync(partial, { force: true });
    }
  }
}

function lineOf(value: z.infer<typeof SavedResult | typeof SavedPiece>): string {
  return `${JSON.stringify(value)}\n`;
}

function pieceOf(line: string): LogPiece {
  const { text, ...piece } = SavedPiece.parse(JSON.parse(line));
  return { ...piece, text: Buffer.from(text, "latin1") };
}

/** Returns the lines to save for the end of a log. */
async function endOf(log: Log): Promise<readonly string[]> {
  const lines = new Map<number, string>(); // a queue, whose oldest member is removed in constant time
  let [first, next, bytes] = [0, 0, 0];
  for await (const pieces of log)
    for (const { text, ...piece } of pieces) {
      const line = lineOf({ ...piece, text: Buffer.from(text).toString("latin1") });
      lines.set(next++, line);
      for (bytes += line.length; bytes > maxLogBytes; lines.delete(first++))
        bytes -= lines.get(first)?.length ?? 0;
    }
  return [...lines.values()];
}
