import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import type { Task } from "../../../src/api/index.ts";
import { until } from "../until.ts";
import type { LabNetns, TestNode } from "./test-cluster.ts";

/** Trailing `service create` arguments for a web server that serves its task name and logs clients. */
export const webServer = [
  ...["--rootfs", "/var/lib/rootfs", "--env", "TASK={{.Task.Name}}"],
  ...["sh", "-c", "echo $TASK > /tmp/index.html; exec httpd -f -v -h /tmp"],
];

export async function runningTasks({ client }: TestNode, service: string): Promise<readonly Task[]> {
  return (await client.tasks(service)).filter(({ State }) => State === "running");
}

/** Waits until a service converges and its running tasks satisfy `accept`. Returns those tasks. */
export async function settled(
  manager: TestNode,
  service: string,
  accept = (_: readonly Task[]) => true,
): Promise<readonly Task[]> {
  let tasks: readonly Task[] = [];
  await until(
    `${service} has converged`,
    async () => {
      const { Converged, Desired } = await manager.client.service(service);
      tasks = await runningTasks(manager, service);
      return Converged && tasks.length === Desired && accept(tasks);
    },
    () => JSON.stringify(tasks),
  );
  return tasks;
}

export interface LoadResult {
  /** Response counts, keyed by body. */
  readonly responses: Readonly<Record<string, number>>;
  readonly failures: readonly string[];
}

/** Starts a load generator that sends up to `count` requests. Call `stop` to finish early. */
export function startLoad(
  ns: LabNetns,
  urls: readonly string[],
  { count = 60_000, perSecond = 200, keepAlive = false } = {},
) {
  const program = fileURLToPath(new URL("./load-program.ts", import.meta.url));
  const args = [program, count, perSecond, keepAlive, ...urls].map(String);
  const { stdin, stdout } = ns.start(process.execPath, args, { stdio: ["pipe", "pipe", "inherit"] });
  assert.ok(stdin !== null && stdout !== null);
  const output = text(stdout);
  const result = async (): Promise<LoadResult> => JSON.parse(await output);
  const stop = () => {
    stdin.end();
    return result();
  };
  return { result, stop };
}

/** Returns the response body, or an empty string if the request fails. */
export function httpGet(ns: LabNetns, url: string): Promise<string> {
  return ns.exec("busybox", "timeout", "5", "busybox", "wget", "-Y", "off", "-qO-", url).catch(() => "");
}

/** Waits until every task has served a request through each URL. */
export async function untilReached(
  ns: LabNetns,
  urls: readonly string[],
  tasks: readonly Task[],
): Promise<void> {
  for (const url of urls) {
    const missing = new Set(tasks.map(({ Name }) => Name));
    await until(
      `${url} routes to all tasks`,
      async () => missing.delete(await httpGet(ns, url)) && missing.size === 0,
      () => [...missing].join(),
    );
  }
}

/**
 * Checks that a failed task reports why it failed: an out-of-memory kill, or the output of a failing health
 * check. `source` is an image or a `--rootfs` option.
 */
export async function checkFailureReasons(manager: TestNode, source: readonly string[]): Promise<void> {
  const create = "service create -d --restart-condition none --stop-grace-period 0s".split(" ");
  const check = ["--health-interval", "0.1s", "--health-retries", "1", "--health-cmd"];
  const cases = [
    {
      name: "oom",
      options: ["-m", "50m"],
      script: "exec dd if=/dev/zero of=/dev/null bs=400M count=1",
      message: "exited with code 137 (out of memory)",
    },
    {
      name: "sick",
      options: [...check, "echo no database >&2; exit 1"],
      script: "sleep 1d",
      message:
        "unhealthy: health check exited with code 1: “no database”. It was never healthy. If it needs more time to start, raise start_period (--health-start-period)",
    },
  ];
  for (const { name, options, script, message } of cases) {
    await manager.ok(...create, "--name", name, ...options, ...source, "sh", "-c", script);
    const task = async () => (await manager.client.tasks(name))[0];
    await until(`${name} fails`, async () => (await task())?.State === "failed");
    assert.equal((await task())?.Message, message);
  }
}
