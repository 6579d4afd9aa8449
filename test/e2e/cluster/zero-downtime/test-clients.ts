// Clients that open a new connection for each request, give it 10 s and never retry.

import assert from "node:assert/strict";
import { once } from "node:events";
import { join } from "node:path";
import { type Attempts, type Libc, libcClient, libcs, readAttempts } from "../../../support/libc-client.ts";
import { until } from "../../until.ts";
import { shell } from "../engines.ts";
import type { ClusterFixture, TestNode } from "../test-cluster.ts";

export type Engine = "weft" | "docker";

/** Docker writes resolv.conf itself, so its containers need the option that weft sets for its own and for tasks. */
const runArgs = { weft: "--rootfs /var/lib/rootfs", docker: "--dns-option attempts:4 box" };

/** When musl sends a query for the last time. No lookup can survive a longer outage of DNS. */
const muslLastRetryMs = 3750;
const lookupTimeouts = /^failed \d{4,} \S+ EAI_AGAIN$/gm;

/** Stops a client once its last requests have finished, and returns its output. */
type Stop = () => Promise<string>;

/**
 * The clients that depend on each node: a container for each C library that connects to services by name, and an
 * external client that uses the node's address in the routing mesh.
 */
export class TestClients {
  readonly #fixture: ClusterFixture;
  readonly #engine: Engine;
  readonly #services: readonly string[];
  readonly #running = new Map<TestNode, readonly Stop[]>();
  readonly #slowNodes = new Set<TestNode>();
  #output = "";
  #meshRequests = 0;

  constructor(fixture: ClusterFixture, engine: Engine, services: readonly string[]) {
    this.#fixture = fixture;
    this.#engine = engine;
    this.#services = services;
  }

  async start(node: TestNode): Promise<void> {
    const containers = await Promise.all(libcs.map((libc) => this.#startContainer(node, libc)));
    this.#running.set(node, [...containers, this.#startMeshClient(node)]);
  }

  async stop(node: TestNode): Promise<void> {
    const clients = this.#running.get(node) ?? [];
    this.#running.delete(node);
    for (const output of await Promise.all(clients.map((stop) => stop()))) {
      assert.notEqual(readAttempts(output).count, 0, `a client of ${node.name} sent no requests`);
      this.#output += `${output}\n`;
    }
  }

  /**
   * Records how long a node's daemon took to restart. On an overloaded machine, that can be too long for musl, whose
   * timeouts on that node are then printed instead of counted.
   */
  noteRestart(node: TestNode, durationMs: number): void {
    if (durationMs > muslLastRetryMs) this.#slowNodes.add(node);
  }

  /** Waits for about two seconds' worth of requests. */
  untilMoreRequests(): Promise<void> {
    const wanted = this.#meshRequests + 20 * this.#running.size;
    return until("the clients have sent more requests", () => this.#meshRequests >= wanted);
  }

  /** Stops all clients and summarizes their requests. */
  async finish(): Promise<Attempts> {
    await Promise.all(this.#fixture.nodes.map((node) => this.stop(node)));
    return readAttempts(this.#output);
  }

  async #startContainer(node: TestNode, libc: Libc): Promise<Stop> {
    const engine = this.#engine;
    const sh = (script: string) => shell(this.#fixture.lab, node, script);
    const name = `${node.name}-${libc}`;
    const urls = this.#services.map((service) => `http://${service}/`);
    const command = libcClient(libc, urls, { intervalMs: 200 }).join(" ");
    await sh(`${engine} run -d --name ${name} --network app_default ${runArgs[engine]} ${command}`);
    return async () => {
      const output = await sh(
        `${engine} stop -t 30 ${name} && ${engine} logs ${name} && ${engine} rm ${name}`,
      );
      if (libc !== "musl" || !this.#slowNodes.has(node)) return output;
      console.log(
        `${name}: ignoring ${output.match(lookupTimeouts)?.length ?? 0} timeouts after a slow restart`,
      );
      return output.replace(lookupTimeouts, "");
    };
  }

  #startMeshClient({ name, ipv4 }: TestNode): Stop {
    const { lab, outside } = this.#fixture;
    const [program = "", ...args] = libcClient("glibc", [`http://${ipv4}:8080/`]);
    const client = outside.start(join(lab.dir, "nodes", name, "rootfs", program), args);
    const closed = once(client, "close");
    let output = "";
    client.stdout?.setEncoding("utf8").on("data", (lines: string) => {
      output += lines;
      this.#meshRequests += readAttempts(lines).count;
    });
    return async () => {
      assert.ok(client.kill("SIGTERM"), "the mesh client exited early");
      await closed;
      return output;
    };
  }
}
