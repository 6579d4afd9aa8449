// Cuts off imports into a real PostgreSQL, and exports its volume while it is written to.

import assert from "node:assert/strict";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { postgresImage } from "../../../support/peers/debian-images.ts";
import { until } from "../../until.ts";
import { RunningWeft } from "../channel-steps.ts";
import { withExample } from "../example-stacks.ts";
import type { ClusterFixture } from "../test-cluster.ts";
import { DatabaseClient } from "./database-scenario.ts";

const psql = ["psql", "-X", "--single-transaction", "-f", "-", "-d"];
const rows = "1\n".repeat(50_000);

/** Checks that no import or export is left half done, and then deletes the stack with its volume. */
export function runTornCopies(fixture: ClusterFixture): Promise<void> {
  const { lab, nodes } = fixture;
  const [manager, worker] = nodes;
  return withExample("database", fixture, async ({ registry, dir, weft, override }) => {
    const image = await registry.push("postgres:1", postgresImage());
    writeFileSync(join(dir, "db_password"), "secret\n");
    const placement = { constraints: [`node.hostname==${worker.name}`] };
    override({
      services: {
        db: {
          image,
          ports: ["5432:5432"],
          healthcheck: { interval: "1s" },
          deploy: { placement, update_config: { monitor: "0s" } },
        },
      },
    });
    await weft("stack deploy -q --with-registry-auth -c compose.yaml -c test.yaml torn".split(" "));
    const client = new DatabaseClient(fixture, worker);
    const untilResult = (query: string, result: string) =>
      until(`${query} returns ${result}`, async () => (await client.sql(query).catch(String)) === result);
    await untilResult("select 1", "1");
    await client.sql("create table imported (n int); create table commits (n int)");

    const url = `postgresql://postgres:secret@${worker.ipv4}/postgres`;
    const startImports = async () => {
      const imports = [["exec", "-i"], ["run"]].map(
        (command) => new RunningWeft(manager, "service", ...command, "torn_db", ...psql, url),
      );
      for (const { child } of imports) child.stdin?.write(`copy imported from stdin;\n${rows}`);
      const copying = "select count(*) from pg_stat_progress_copy where tuples_processed > 0";
      await until("both imports have sent rows", async () => {
        for (const { child, stderr } of imports) assert.equal(child.exitCode, null, stderr);
        return (await client.sql(copying).catch(String)) === "2";
      });
      return imports;
    };
    for (const crashed of [undefined, manager, worker]) {
      const imports = await startImports();
      if (crashed === undefined) for (const { child } of imports) child.kill("SIGKILL");
      else await lab.ok("kill", crashed.name);
      for (const { status } of imports) assert.equal(await status, crashed === undefined ? null : 125);
      await untilResult(
        "select count(*) from pg_stat_activity where query like 'copy%' or query = 'COMMIT'",
        "0",
      );
      assert.equal(await client.sql("select count(*) from imported"), "0", `after killing ${crashed?.name}`);
      if (crashed !== undefined) await lab.ok("start", crashed.name);
      await until(
        "exec works",
        async () => (await manager.weft("service", "exec", "torn_db", "true")).status === 0,
      );
    }
    for (const { child, status } of await startImports()) {
      child.stdin?.end();
      assert.equal(await status, 0);
    }
    assert.equal(await client.sql("select count(*) from imported"), "100000");

    const exportData = () => weft(["volume", "export", "torn_data", "-o", "data.tar"]);
    const writer = new RunningWeft(manager, "service", "exec", "-i", "torn_db", "psql", url);
    writer.child.stdin?.write("insert into commits values (1) \\watch 0.01\n");
    await writer.prints("INSERT");
    await assert.rejects(exportData(), /files changed.*dump/);
    assert.ok(!readdirSync(dir).some((name) => name.startsWith("data.tar")));
    writer.child.kill("SIGKILL");

    assert.match(await weft(["stack", "rm", "torn"]), new RegExp(`volume torn_data kept on ${worker.name}`));
    await exportData();
    assert.equal(
      await weft(["stack", "down", "-vf", "torn"]),
      `volume torn_data removed from ${worker.name}\n`,
    );
    assert.equal(await manager.ok("volume", "ls", "--all-nodes", "-q", "-f", "name=torn_"), "");
  });
}
