// Crashes a real PostgreSQL while the only manager is down.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { postgresImage } from "../../../support/peers/debian-images.ts";
import { until } from "../../until.ts";
import { withExample } from "../example-stacks.ts";
import type { ClusterFixture } from "../test-cluster.ts";
import { settled } from "../test-services.ts";
import { DatabaseClient } from "./database-scenario.ts";

/** Runs examples/database on the second node, with its clients on the third. */
export function runManagerOutage(fixture: ClusterFixture): Promise<void> {
  const { lab, nodes } = fixture;
  const [manager, home, other] = nodes;
  return withExample("database", fixture, async ({ registry, dir, weft, override }) => {
    const image = await registry.push("postgres:1", postgresImage());
    writeFileSync(join(dir, "db_password"), "secret\n");
    const deploy = {
      update_config: { monitor: "0s" },
      restart_policy: { delay: "1s" },
      placement: { constraints: [`node.hostname==${home.name}`] },
    };
    override({ services: { db: { image, ports: ["5432:5432"], deploy } } });
    await weft("stack deploy -q --with-registry-auth -c compose.yaml -c test.yaml outage".split(" "));
    const [task = assert.fail()] = await settled(manager, "outage_db");
    const app = await other.run("app", "--network", "outage_default");
    const client = new DatabaseClient(fixture, other);
    await until(
      "the database is reachable",
      async () => (await client.sql("select 1").catch(String)) === "1",
    );
    await client.sql("create table commits (n int)");
    const startTime = () => client.sql("select pg_postmaster_start_time()");
    const crash = () => lab.ok("exec", home.name, "busybox", "killall", "-KILL", "postgres").catch(() => {}); // a backend may have just exited

    client.start();
    try {
      await client.verify("the deploy");
      await lab.ok("kill", manager.name);
      await crash();
      await client.verify("a crash");
      await other.ok("exec", app.name, "sh", "-c", "nc -w 5 db 5432 < /dev/null");

      await lab.ok("kill", home.name);
      await crash();
      await lab.ok("start", home.name);
      await client.verify("a crash of both the database and its daemon");

      const started = await startTime();
      await lab.ok("start", manager.name);
      await until("the manager lists the crashes", async () =>
        /restarted 2 times without a manager/.test((await manager.weft("service", "ps", "outage_db")).stdout),
      );
      await client.verify("the manager's return");
      const ids = (await manager.client.tasks("outage_db")).map(({ Id }) => Id);
      assert.deepEqual([ids, await startTime()], [[task.Id], started]);
      console.log(`${client.committed.length} commits, none lost`);
    } finally {
      await client.stop();
    }
    await app.remove();
    await weft(["stack", "rm", "outage"]);
  });
}
