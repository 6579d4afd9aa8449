// `npm run baselines`: records this version's interfaces and stored data in test/fixtures/stability.
// The backups contain the keys of a cluster that exists only while this program runs.

import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { gzipSync } from "node:zlib";
import { weftVersion } from "../../src/core/index.ts";
import { type TestDaemon, withDaemon } from "../e2e/daemon/test-daemon.ts";
import { repositoryDir } from "../support/fixture-file.ts";
import { breakingChanges, type Surface } from "./breaking-changes.ts";
import { httpSurface } from "./http-surface.ts";
import { librarySurfaces } from "./library-surface.ts";

const fixtures = join(repositoryDir(), "test/fixtures/stability");
const backups = join(fixtures, "backups");

/** Formats a surface with one sorted line per entry, to keep diffs small. */
function format(surface: Surface): string {
  const sections = Object.entries(surface).map(([section, shapes]) => {
    const lines = Object.entries(shapes).map((entry) => entry.map((part) => JSON.stringify(part)).join(": "));
    return `"${section}": {\n${lines.sort().join(",\n")}\n}`;
  });
  return `{\n${sections.join(",\n")}\n}\n`;
}

/** Creates the objects that stored-data.test.ts expects. */
async function populate(daemon: TestDaemon): Promise<void> {
  const [secret, policy] = [join(daemon.dir, "secret"), join(daemon.dir, "policy.yaml")];
  writeFileSync(secret, "swordfish");
  writeFileSync(
    policy,
    "{ name: db, network: back, select: { service: db }, ingress: [{ from: [{ service: api }], ports: [5432] }] }",
  );
  for (const command of [
    "network create --subnet 10.9.0.0/24 front",
    "run -d --name web --network front --ip 10.9.0.7 -p 8080:80 --rootfs / sleep infinity",
    "run --name done --network none --rootfs / true",
    "cluster init --advertise-addr 192.0.2.1",
    "network create -d overlay --subnet 10.8.0.0/24 back",
    `secret create password ${secret}`,
    "service create --name db --network back --secret password --mount type=volume,source=data,target=/mnt --rootfs / sleep infinity",
    `policy apply -f ${policy}`,
  ])
    await daemon.ok(...command.split(" "));
}

function addUplink({ netns }: TestDaemon): void {
  // Not a bridge: a purge would leave forwarding on for it.
  netns.exec("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "switch");
  for (const link of ["eth0", "switch"]) {
    netns.exec("ip", "link", "set", link, "addrgenmode", "none");
    netns.exec("ip", "link", "set", link, "up");
  }
  netns.exec("ip", "address", "add", "192.0.2.1/24", "dev", "eth0");
}

mkdirSync(backups, { recursive: true });
for (const [name, surface] of Object.entries({ http: httpSurface(), ...librarySurfaces() })) {
  const file = join(fixtures, `${name}.json`);
  const changes = existsSync(file) ? breakingChanges(JSON.parse(readFileSync(file, "utf8")), surface) : [];
  for (const change of changes) console.warn(`Accepting a breaking change in ${name}.json: ${change}`);
  writeFileSync(file, format(surface));
}

await withDaemon(
  async (daemon) => {
    await populate(daemon);
    // Every 1.x version's data must stay readable, but that of development builds need not.
    for (const version of readdirSync(backups))
      if (version.startsWith("0.")) rmSync(join(backups, version), { recursive: true });
    const dir = join(backups, weftVersion);
    mkdirSync(dir, { recursive: true });
    writeFileSync(join(dir, "store.mdb.gz"), gzipSync(await buffer(daemon.client.backup())));
    await daemon.ok("cluster", "backup", "--plaintext", join(dir, "cluster.jsonl.gz"));
  },
  { prepare: addUplink },
);
