// Deploys Compose files that set nothing about storage or placement, in the ways that are most likely to lose or split
// data. Real PostgreSQL and Redis servers are written to throughout.

import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { busyboxLayer, imageOf } from "../../../containers/images/crafted-image.ts";
import { postgresImage, redisImage } from "../../../support/peers/debian-images.ts";
import { until } from "../../until.ts";
import { type ExampleUser, withExample } from "../example-stacks.ts";
import type { ClusterFixture } from "../test-cluster.ts";
import { settled, startLoad } from "../test-services.ts";
import { DatabaseClient } from "./database-scenario.ts";

/** Appends numbered rows to a Redis list. */
class RedisClient extends DatabaseClient {
  async command(line: string): Promise<string> {
    const script = `printf '%s\\r\\nquit\\r\\n' "$0" | timeout 5 busybox nc ${this.host} ${this.port}`;
    const response = await this.outside.exec("sh", "-c", script, line);
    assert.match(response, /^[+:*]/);
    return response;
  }

  protected override insert(row: number): Promise<string> {
    return this.command(`rpush commits ${row}`);
  }

  override async rows(): Promise<readonly string[]> {
    return (await this.command("lrange commits 0 -1")).match(/^\d+/gm) ?? [];
  }
}

interface Site extends ClusterFixture, ExampleUser {
  readonly images: Readonly<Record<"postgres" | "redis" | "httpd", string>>;
}

/** Runs the databases on the second node, and the services that share files on any. */
export function runDefaultSettings(fixture: ClusterFixture): Promise<void> {
  return withExample("database", fixture, async (user) => {
    const Cmd = ["sh", "-c", "trap exit TERM; httpd -f -h /files & wait"];
    const images = {
      postgres: await user.registry.push("postgres:1", postgresImage()),
      redis: await user.registry.push("redis:1", redisImage()),
      httpd: await user.registry.push("httpd:1", imageOf([busyboxLayer()], { Cmd })),
    };
    const site = { ...fixture, ...user, images };
    await refusesStartFirst(site);
    const clients = await createDatabases(site);
    const all = Object.values(clients);
    const verify = (after: string) => Promise.all(all.map((client) => client.verify(after)));
    for (const client of all) client.start();
    try {
      await verify("the first deploy");
      await deploy(site, "db", databases(site, 2));
      await verify("an update");
      await refusesRelease(site, () => verify("a refused release"));
    } finally {
      await Promise.all(all.map((client) => client.stop()));
    }
    for (const [name, { committed, failed }] of Object.entries(clients))
      console.log(`${name}: ${committed.length} commits, none lost, ${failed} refused while it was down`);
    await sharesFiles(site, clients["Redis on a named volume"]);
  });
}

function deploy({ dir, weft }: Site, stack: string, file: object): Promise<string> {
  writeFileSync(join(dir, "defaults.yaml"), JSON.stringify(file));
  return weft(`stack deploy -q --with-registry-auth -c defaults.yaml ${stack}`.split(" "));
}

/** Returns a file with each database twice: on its image's `VOLUME`, and on a named volume. */
function databases({ images }: Site, EDITION: number) {
  const environment = { POSTGRES_PASSWORD: "secret", EDITION };
  const [postgres, redis] = [images.postgres, images.redis].map((image) => ({ image, environment }));
  return {
    services: {
      postgres: { ...postgres, ports: ["5432:5432"] },
      redis: { ...redis, ports: ["6379:6379"] },
      "named-postgres": { ...postgres, ports: ["5433:5432"], volumes: ["postgres:/var/lib/postgresql/data"] },
      "named-redis": { ...redis, ports: ["6380:6379"], volumes: ["redis:/data"] },
    },
    volumes: { postgres: {}, redis: {} },
  };
}

async function refusesStartFirst(site: Site): Promise<void> {
  const { services, volumes } = databases(site, 1);
  for (const [name, service] of Object.entries(services)) {
    const startFirst = { ...service, deploy: { update_config: { order: "start-first" } } };
    await assert.rejects(
      deploy(site, "db", { services: { [name]: startFirst }, volumes }),
      /with start-first, two tasks would write to/,
    );
  }
  assert.deepEqual(await site.nodes[0].client.services(), []);
}

/** Leaves the other nodes idle, so that the scheduler would prefer them for a task that isn't pinned. */
async function createDatabases(site: Site) {
  const [manager, home, other] = site.nodes;
  const setOthers = (availability: string) =>
    Promise.all(
      [manager, other].map(({ name }) => manager.ok("node", "update", "--availability", availability, name)),
    );
  await setOthers("pause");
  await deploy(site, "db", databases(site, 1));
  await setOthers("active");

  // The clients connect to the databases' own node, which forwards to them even without its daemon.
  const [postgres, namedPostgres] = [5432, 5433].map((port) => new DatabaseClient(site, home, port));
  for (const client of [postgres, namedPostgres]) {
    await until("PostgreSQL is reachable", async () => (await client.sql("select 1").catch(String)) === "1");
    await client.sql("create table commits (n int)");
  }
  return {
    "PostgreSQL on its image's VOLUME": postgres,
    "Redis on its image's VOLUME": new RedisClient(site, home, 6379),
    "PostgreSQL on a named volume": namedPostgres,
    "Redis on a named volume": new RedisClient(site, home, 6380),
  };
}

/** Crashes the databases' daemon, which leaves them running. */
async function refusesRelease({ lab, nodes, weft }: Site, verify: () => Promise<unknown>): Promise<void> {
  const [manager, home] = nodes;
  const services = ["db_postgres", "db_redis", "db_named-postgres", "db_named-redis"];
  const taskIds = () => Promise.all(services.map(async (name) => (await settled(manager, name))[0]?.Id));
  const before = await taskIds();
  await lab.ok("kill", home.name);
  let problems: readonly string[] = [];
  await until(
    "every database waits for the daemon",
    async () => {
      problems = (await manager.client.services()).map(({ Problems }) => Problems.join());
      return problems.every((problem) => problem.includes(`Start or repair weft's daemon on ${home.name}`));
    },
    () => problems.join("\n"),
  );
  assert.doesNotMatch((await manager.weft("status")).stdout, /volume release|--abandon-data/);
  for (const args of [
    "db_postgres",
    "--force db_postgres",
    "--force db_redis",
    "--force db_redis.anonymous.data",
  ])
    await assert.rejects(weft(["volume", "release", ...args.split(" ")]), /may still be writing/);
  await verify();
  await lab.ok("start", home.name);
  assert.deepEqual(await taskIds(), before);
  await verify();
}

/** Deploys replicas that share a volume, and two services that share a directory with a dump of `redis`. */
async function sharesFiles(site: Site, redis: RedisClient): Promise<void> {
  const { lab, nodes, outside, images } = site;
  const [manager, , holder] = nodes;
  await redis.command("save");
  const dump = await manager.ok("service", "exec", "db_named-redis", "base64", "/data/dump.rdb");
  for (const { name } of nodes) mkdirSync(join(lab.dir, "nodes", name, "données"));
  writeFileSync(join(lab.dir, "nodes", holder.name, "données/dump.rdb"), Buffer.from(dump, "base64"));
  await deploy(site, "site", {
    services: {
      web: { image: images.httpd, ports: ["8080:80"], volumes: ["uploads:/files"], deploy: { replicas: 3 } },
      redis: { image: images.redis, ports: ["6381:6379"], volumes: ["/var/lib/données:/data"] },
      backup: { image: images.httpd, volumes: ["/var/lib/données:/files"] },
    },
    volumes: { uploads: {} },
  });

  await manager.ok("service", "exec", "site_web.1", "sh", "-c", "echo photo > /files/a.jpg");
  for (const slot of [2, 3])
    assert.equal(await manager.ok("service", "exec", `site_web.${slot}`, "ls", "/files"), "a.jpg");
  const urls = nodes.map(({ ipv4 }) => `http://${ipv4}:8080/a.jpg`);
  const { responses, failures } = await startLoad(outside, urls, { count: 60, perSecond: 30 }).result();
  assert.deepEqual([responses, failures], [{ photo: 60 }, []]);
  console.log("three replicas on one volume: 60 requests, none failed");

  for (const service of ["site_redis", "site_backup"])
    assert.equal((await settled(manager, service))[0]?.Node, holder.name);
  assert.equal(await manager.ok("service", "exec", "site_backup", "ls", "/files"), "dump.rdb");
  const rows = await redis.rows();
  assert.deepEqual(await new RedisClient(site, manager, 6381).rows(), rows);
  console.log(`Redis on a shared directory: ${rows.length} existing rows, none lost`);
}
