// Restores each release's backups with the real CLI and daemon. stored-data.test.ts checks them record by record.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe } from "node:test";
import { gunzipSync } from "node:zlib";
import { Release } from "../e2e/cluster/previous-version.ts";
import { clusterTests } from "../e2e/cluster/test-cluster.ts";
import { needsKernel } from "../support/needs-kernel.ts";
import { backupFile } from "./backup-fixtures.ts";

needsKernel("vxlan", "nftables bridge");

for (const release of Release.options)
  describe(release, () => {
    const clusterTest = clusterTests({ joined: false, cleanUp: false });
    clusterTest(
      `restores the backups of ${release} on clean hosts`,
      async ({ lab, nodes: [manager, , host] }) => {
        const sh = (name: string, script: string) => lab.ok("exec", name, "sh", "-c", script);
        const backups = new Map([
          [manager, backupFile(`${release}-lab/cluster.jsonl.gz`)],
          [host, gunzipSync(backupFile(`${release}-lab/standalone.mdb.gz`))],
        ]);
        for (const [{ name }, backup] of backups) {
          writeFileSync(join(lab.dir, "nodes", name, "backup"), backup);
          await sh(name, "weft down --purge --volumes --force");
        }

        await sh(manager.name, "weft up && weft cluster restore /var/lib/backup");
        const pins = async (service: string) =>
          Object.values((await manager.client.service(service)).BoundNodes);
        assert.deepEqual(
          [await pins("app_db"), await pins("app_files")],
          [[["app_data"]], [["/var/lib/uploads"]]],
        );
        assert.match(await manager.ok("secret", "ls"), /app_password/);
        assert.match(await manager.ok("policy", "ls"), /app_default/);

        await sh(host.name, "weft store restore /var/lib/backup && weft up");
        assert.match(await host.ok("ps", "-a"), /web/);
        assert.match(await host.ok("network", "inspect", "front"), /10\.9\.0\.0\/24/);
      },
    );
  });
