import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import type { LabNetns, TestNode } from "../e2e/cluster/test-cluster.ts";
import { until } from "../e2e/until.ts";
import type { LoggedRequest } from "./https-load-program.ts";

/** Three seconds' worth, which is longer than Traefik takes to apply a change. */
const streak = 30;

/** Clients that keep sending requests to each node, verify its certificate and never retry. */
export class HttpsLoad {
  readonly #child: ChildProcess;
  readonly #closed: Promise<unknown>;
  readonly #log: LoggedRequest[] = [];

  constructor(from: LabNetns, domain: string, caFile: string, nodes: readonly TestNode[]) {
    const program = fileURLToPath(new URL("./https-load-program.ts", import.meta.url));
    const args = [program, domain, caFile, ...nodes.map(({ ipv4 }) => ipv4)];
    this.#child = from.start(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] });
    this.#closed = once(this.#child, "close");
    const lines = createInterface(this.#child.stdout ?? assert.fail());
    lines.on("line", (line) => this.#log.push(JSON.parse(line)));
  }

  /** Returns the finished requests that were sent to `nodes` since a time, in ms since the epoch. */
  requests(nodes: readonly TestNode[], since: number): readonly LoggedRequest[] {
    return this.#log.filter(
      ({ address, sent }) => sent >= since && nodes.some(({ ipv4 }) => ipv4 === address),
    );
  }

  /** Waits until each node has served a streak of new requests. By then, its earlier ones have finished. */
  async untilServedBy(nodes: readonly TestNode[]): Promise<void> {
    const since = Date.now();
    for (const node of nodes) {
      const latest = () => this.requests([node], since).slice(-streak);
      await until(
        `${node.name} serves the site`,
        () => latest().filter(({ error }) => error === undefined).length === streak,
        () => summarize(latest()),
      );
    }
  }

  async stop(): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#closed;
  }
}

/** Returns a summary such as `3 of 90 requests failed (2 × 502, 1 × ECONNRESET)`. */
export function summarize(requests: readonly LoggedRequest[]): string {
  const errors = requests.flatMap(({ error }) => error ?? []);
  const counts = [...new Set(errors)].map(
    (kind) => `${errors.filter((one) => one === kind).length} × ${kind}`,
  );
  return `${errors.length} of ${requests.length} requests failed${errors.length > 0 ? ` (${counts.join(", ")})` : ""}`;
}
