// Takes the backups that stored-data.test.ts restores.
// They contain the keys of a cluster that exists only while this code runs.

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { gzipSync } from "node:zlib";
import type { ClusterFixture } from "../e2e/cluster/test-cluster.ts";
import { fillLab } from "../e2e/cluster/upgrade/fill-lab.ts";
import { ReleaseUser } from "../e2e/cluster/upgrade/release-user.ts";

/** Writes the backups of a manager, a worker and a standalone host that run `program` to `dir`, which must be new. */
export async function recordBackups(fixture: ClusterFixture, program: string, dir: string): Promise<void> {
  const [manager, worker, standalone] = fixture.nodes;
  await using user = new ReleaseUser(fixture, program);
  await fillLab(fixture, user);

  await user.ok(manager, "cluster backup --plaintext cluster.jsonl.gz");
  const files = new Map([["cluster.jsonl.gz", readFileSync(user.path("cluster.jsonl.gz"))]]);
  for (const [role, { client }] of Object.entries({ manager, worker, standalone }))
    files.set(`${role}.mdb.gz`, gzipSync(await buffer(client.backup()), { level: 9 }));
  mkdirSync(dir);
  for (const [name, content] of files) writeFileSync(join(dir, name), content);
}
