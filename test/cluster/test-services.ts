import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import type { Task } from "../../src/api/index.ts";
import { until } from "../e2e/until.ts";
import type { TestNode, TestPlace } from "./test-cluster.ts";

/** The end of `weft service create` for web servers that answer with their task's name, and log their clients. */
export const webServer = [
  ...["--rootfs", "/var/lib/rootfs", "--env", "TASK={{.Task.Name}}"],
  ...["sh", "-c", "echo $TASK > /tmp/index.html; exec httpd -f -v -h /tmp"],
];

/** Returns a service's running tasks. */
export async function runningTasks({ client }: TestNode, service: string): Promise<readonly Task[]> {
  return (await client.tasks(service)).filter(({ State }) => State === "running");
}

/** Waits until a service has nothing left to do and `isSo` is true of its running tasks. Returns the tasks. */
export async function settled(
  manager: TestNode,
  service: string,
  isSo = (_: readonly Task[]) => true,
): Promise<readonly Task[]> {
  let tasks: readonly Task[] = [];
  await until(
    `${service} has settled`,
    async () => {
      const { Settled, Desired } = await manager.client.service(service);
      tasks = await runningTasks(manager, service);
      return Settled && tasks.length === Desired && isSo(tasks);
    },
    () => JSON.stringify(tasks),
  );
  return tasks;
}

/** What a load has met. */
export interface LoadResult {
  /** How often each body came. */
  readonly answers: Readonly<Record<string, number>>;
  readonly failures: readonly string[];
}

/** Starts to send at most `count` requests. `stop` ends them sooner. */
export function startLoad(
  place: TestPlace,
  urls: readonly string[],
  { count = 60_000, perSecond = 200 } = {},
) {
  const program = fileURLToPath(new URL("./load-program.js", import.meta.url));
  const { stdin, stdout } = place.start(
    process.execPath,
    [program, String(count), String(perSecond), ...urls],
    { stdio: ["pipe", "pipe", "inherit"] },
  );
  assert.ok(stdin !== null && stdout !== null);
  const output = text(stdout);
  const result = async (): Promise<LoadResult> => JSON.parse(await output);
  const stop = () => {
    stdin.end();
    return result();
  };
  return { result, stop };
}

/** Returns the body at a URL, or an empty text if there is no answer. */
export function fetched(place: TestPlace, url: string): Promise<string> {
  return place.exec("busybox", "timeout", "5", "busybox", "wget", "-Y", "off", "-qO-", url).catch(() => "");
}

/** Waits until each URL has led to all of the tasks. */
export async function untilReached(
  place: TestPlace,
  urls: readonly string[],
  tasks: readonly Task[],
): Promise<void> {
  for (const url of urls) {
    const missing = new Set(tasks.map(({ Name }) => Name));
    await until(
      `${url} leads to all tasks`,
      async () => missing.delete(await fetched(place, url)) && missing.size === 0,
      () => [...missing].join(),
    );
  }
}
