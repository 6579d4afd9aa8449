import { execFileSync } from "node:child_process";
import { chownSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { clusterTests } from "../test-cluster.ts";
import { runDatabaseScenario } from "./database-scenario.ts";

clusterTests()("PostgreSQL loses no commits on shared storage", async (fixture) => {
  const {
    lab,
    nodes: [, two, three],
  } = fixture;
  const [source, target] = [
    join(lab.dir, "nodes", two.name, "shared"),
    join(lab.dir, "nodes", three.name, "shared"),
  ];
  for (const path of [source, target]) mkdirSync(path, { mode: 0o700 });
  chownSync(source, 999, 999);
  execFileSync("mount", ["--bind", source, target]);
  try {
    await lab.ok("reboot", three.name); // a node only sees mounts that existed at boot
    await runDatabaseScenario(fixture, { sharedDirectory: "/var/lib/shared" });
  } finally {
    execFileSync("umount", [target]);
  }
});
