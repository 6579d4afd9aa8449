// Stops real programs that take 15 seconds to save their data, and others that ignore their stop signal.

import assert from "node:assert/strict";
import { debianImage, postgresImage, redisImage } from "../../../support/peers/debian-images.ts";
import { until } from "../../until.ts";
import { withExample } from "../example-stacks.ts";
import type { ClusterFixture } from "../test-cluster.ts";

/** Keeps PostgreSQL from writing its last checkpoint for 15 seconds. */
const delayCheckpoint = (pid: string) =>
  `until [ "$(tail -n 1 $PGDATA/postmaster.pid)" = stopping ]; do sleep 0.2; done; sleep 15; kill -CONT ${pid}`;
const idle = "while :; do sleep 0.2; done";

export function runSlowShutdown(fixture: ClusterFixture, { hasInit = true } = {}): Promise<void> {
  const { lab, nodes } = fixture;
  const [manager, home] = nodes;
  return withExample("database", fixture, async ({ registry, weft, override }) => {
    const [redis, postgres, shell] = [
      await registry.push("redis:1", redisImage()),
      await registry.push("postgres:1", postgresImage()),
      await registry.push("shell:1", debianImage([], [], {})),
    ];
    const deploy = (services: Record<string, object>, VERSION: string, ...flags: string[]) => {
      const common = {
        environment: { VERSION, POSTGRES_PASSWORD: "secret" },
        deploy: {
          update_config: { monitor: "0s" },
          placement: { constraints: [`node.hostname==${home.name}`] },
        },
      };
      const entries = Object.entries(services);
      override({
        services: Object.fromEntries(
          entries.map(([name, one]) => [name, { volumes: [`${name}:/data`], ...common, ...one }]),
        ),
        volumes: Object.fromEntries(entries.map(([name]) => [name, {}])),
      });
      return weft([..."stack deploy --prune --with-registry-auth -c test.yaml slow".split(" "), ...flags]);
    };
    const exec = (name: string, ...args: string[]) => manager.ok("service", "exec", `slow_${name}`, ...args);
    const sql = (statement: string) => exec("postgres", "psql", "-XAtqc", statement);
    const script = (text: string, more = {}) => ({ image: shell, command: ["sh", "-c", text], ...more });

    const services = {
      redis: {
        image: redis,
        command: "redis-server --save '3600 1' --rdb-key-save-delay 15000",
        healthcheck: { test: ["CMD", "redis-cli", "ping"] },
      },
      postgres: {
        image: postgres,
        volumes: ["postgres:/var/lib/postgresql/data"],
        healthcheck: { test: ["CMD", "pg_isready"], start_period: "5m" },
      },
      wrapper: script("sleep 9999; :", { stop_signal: "SIGINT" }),
      deaf: script(`trap '' TERM; ${idle}`, { init: hasInit }),
    };
    await deploy(services, "1");
    await exec("redis", "redis-cli", "eval", "for i = 1, 1000 do redis.call('set', i, i) end", "0");
    // Crash recovery empties an unlogged table.
    await sql("create unlogged table notes as select generate_series(1, 1000)");
    const checkpointer = await sql("select pid from pg_stat_activity where backend_type = 'checkpointer'");
    await exec("postgres", "sh", "-c", `kill -STOP ${checkpointer}`);
    const delayed = manager.weft(
      "service",
      "exec",
      "slow_postgres",
      "sh",
      "-c",
      delayCheckpoint(checkpointer),
    );
    const output = await deploy(services, "2");
    await delayed;
    assert.match(output, /slow_redis\.1\.\w+ \w+ stopping \(waiting up to 300s/);
    const counts = [await exec("redis", "redis-cli", "dbsize"), await sql("select count(*) from notes")];
    assert.deepEqual(counts, ["1000", "1000"]);

    const stuck = script(`trap 'echo got TERM' TERM; ${idle}`, { stop_grace_period: "20s" });
    await deploy({ stuck }, "1", "--abandon-data");
    const restart = manager.weft("service", "restart", "slow_stuck");
    const log = async () => (await manager.ok("service", "logs", "slow_stuck")).match(/got TERM/g) ?? [];
    await until("the task has got its stop signal", async () => (await log()).length > 0);
    await lab.ok("kill", home.name);
    await lab.ok("start", home.name);
    const killed = /killed after 20s while still shutting down/;
    assert.match((await restart).stderr, killed);
    assert.match(await manager.ok("service", "ps", "slow_stuck"), killed);
    assert.equal((await log()).length, 1);
    await deploy({ stuck }, "1");
    assert.match(await manager.fails("stack", "rm", "slow"), killed);
  });
}
