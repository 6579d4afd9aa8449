// Clients that never retry. Most open a new connection for each request, and one keeps a database session open.

import assert from "node:assert/strict";
import { once } from "node:events";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { installLibcClients, libcClient, libcs, readAttempts } from "../../../support/libc-client.ts";
import { DatabaseClient } from "../database/database-scenario.ts";
import type { ClusterFixture, TestNode } from "../test-cluster.ts";
import type { ReleaseUser } from "./release-user.ts";

/** Stops a client once its last requests have finished, and returns its output. */
type Stop = () => Promise<string>;

export interface ClientResults {
  readonly requests: number;
  /** Counts keyed by "CLIENT TARGET ERROR". */
  readonly failures: Readonly<Record<string, number>>;
  readonly slowestMs: number;
}

/** Uses the stack `app` from containers on each node, and from outside through each node's routing mesh. */
export class UpgradeClients {
  readonly database: DatabaseClient;
  readonly #fixture: ClusterFixture;
  readonly #running = new Map<string, Stop>();

  constructor(fixture: ClusterFixture) {
    this.#fixture = fixture;
    this.database = new DatabaseClient(fixture);
  }

  /** `vip` is that of the web tier, which shows what works even if DNS doesn't. */
  async start(user: ReleaseUser, vip: string): Promise<void> {
    const { lab, nodes } = this.#fixture;
    for (const node of nodes) {
      const rootfs = join(lab.dir, "nodes", node.name, "rootfs");
      await installLibcClients(rootfs);
      for (const libc of libcs) {
        const name = `${node.name}-${libc}`;
        const command = libcClient(libc, ["http://web/", `http://${vip}/`], { intervalMs: 200 }).join(" ");
        await user.ok(
          node,
          `run -d --name ${name} --network app_default --rootfs /var/lib/rootfs ${command}`,
        );
        this.#running.set(name, () => this.#stopContainer(node, name));
      }
      this.#running.set(`${node.name}-mesh`, this.#startMeshClient(node, rootfs));
    }
    this.#running.set("session", this.#startSession());
    this.database.start();
  }

  /** Stops the clients, and counts their requests. Every node must run this repository's build by then. */
  async finish(): Promise<ClientResults> {
    await this.database.stop();
    const clients = [...this.#running];
    this.#running.clear();
    const attempts = await Promise.all(
      clients.map(async ([name, stop]) => ({ name, ...readAttempts(await stop()) })),
    );
    for (const { name, count } of attempts) assert.notEqual(count, 0, `client ${name} sent no requests`);
    const failures = attempts.flatMap(({ name, failures }) =>
      Object.entries(failures).map(([what, count]) => [`${name} ${what}`, count]),
    );
    const { committed, errors } = this.database;
    return {
      requests: attempts.reduce((sum, { count }) => sum + count, committed.length),
      failures: Object.fromEntries([...failures, ...Array.from(errors, (error) => [`database ${error}`, 1])]),
      slowestMs: Math.max(...attempts.map(({ slowestMs }) => slowestMs)),
    };
  }

  async #stopContainer(node: TestNode, name: string): Promise<string> {
    await node.ok("stop", "-t", "30", name);
    return node.ok("logs", name);
  }

  #startMeshClient({ ipv4 }: TestNode, rootfs: string): Stop {
    const [program = "", ...args] = libcClient("glibc", [`http://${ipv4}:8080/`]);
    const client = this.#fixture.outside.start(join(rootfs, program), args);
    const output = text(client.stdout ?? assert.fail());
    return () => {
      assert.ok(client.kill("SIGTERM"), "the mesh client exited early");
      return output;
    };
  }

  /** Opens a transaction, which commits only if its connection lasts until the client is stopped. */
  #startSession(): Stop {
    const { nodes, outside } = this.#fixture;
    const url = `postgresql://postgres:secret@${nodes[2].ipv4}/postgres`;
    const psql = outside.start("psql", ["-XAtq", "-v", "ON_ERROR_STOP=1", url], {
      stdio: ["pipe", "ignore", "inherit"],
    });
    const exited = once(psql, "exit");
    psql.stdin?.write("begin; insert into commits values (-1);\n");
    return async () => {
      psql.stdin?.end("commit;\n");
      const [status] = await exited;
      return status === 0 ? "ok 0 transaction" : `failed 0 transaction ended with code ${status}`;
    };
  }
}
