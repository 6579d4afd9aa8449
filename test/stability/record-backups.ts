// Takes the backups that stored-data.test.ts restores.
// They contain the keys of a cluster that exists only while this code runs.

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { buffer } from "node:stream/consumers";
import { gzipSync } from "node:zlib";
import type { ClusterFixture, TestNode } from "../e2e/cluster/test-cluster.ts";
import { fillLab } from "../e2e/cluster/upgrade/fill-lab.ts";
import { ReleaseUser } from "../e2e/cluster/upgrade/release-user.ts";
import { hasRc3Records } from "./expected-records.ts";

/** Writes the backups of a manager, a worker and a standalone host that run `program` to `dir`, which must be new. */
export async function recordBackups(fixture: ClusterFixture, program: string, dir: string): Promise<void> {
  const [manager, worker, standalone] = fixture.nodes;
  await using user = new ReleaseUser(fixture, program);
  const image = await fillLab(fixture, user);
  if (hasRc3Records(basename(dir))) await addRc3Records(user, manager, image);

  await user.ok(manager, "cluster backup --plaintext cluster.jsonl.gz");
  const files = new Map([["cluster.jsonl.gz", readFileSync(user.path("cluster.jsonl.gz"))]]);
  for (const [role, { client }] of Object.entries({ manager, worker, standalone }))
    files.set(`${role}.mdb.gz`, gzipSync(await buffer(client.backup()), { level: 9 }));
  mkdirSync(dir);
  for (const [name, content] of files) writeFileSync(join(dir, name), content);
}

/** Adds a webhook, and a stack with a history, a schedule and an anonymous volume. */
async function addRc3Records(user: ReleaseUser, manager: TestNode, image: string): Promise<void> {
  await user.ok(manager, "webhook add chat http://127.0.0.1:9/hook");
  const base = { image, stop_grace_period: "0s" };
  for (const EDITION of ["1", "2"]) {
    const services = {
      cache: { ...base, command: ["sh", "-c", "touch /cache/file; sleep 1d"], volumes: ["/cache"] },
      nightly: { ...base, command: ["true"], environment: { EDITION }, "x-weft-schedule": "0 3 * * *" },
    };
    user.write("extra.yaml", { services });
    await user.ok(manager, "stack deploy --with-registry-auth -c extra.yaml extra");
  }
  await user.ok(manager, "service trigger extra_nightly");
}
