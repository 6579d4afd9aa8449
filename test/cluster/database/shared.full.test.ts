import { execFileSync } from "node:child_process";
import { chownSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { clusterTests } from "../test-cluster.ts";
import { liveWithDatabase } from "./database-life.ts";

clusterTests()("PostgreSQL loses no commits on shared storage", async (scene) => {
  const {
    lab,
    nodes: [, two, three],
  } = scene;
  const [source, target] = [
    join(lab.folder, "nodes", two.name, "shared"),
    join(lab.folder, "nodes", three.name, "shared"),
  ];
  for (const path of [source, target]) mkdirSync(path, { mode: 0o700 });
  chownSync(source, 999, 999);
  execFileSync("mount", ["--bind", source, target]);
  try {
    await lab.ok("reboot", three.name); // a node only sees mounts that existed at boot
    await liveWithDatabase(scene, { sharedDirectory: "/var/lib/shared" });
  } finally {
    execFileSync("umount", [target]);
  }
});
