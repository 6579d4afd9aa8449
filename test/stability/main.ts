// `npm run baselines`: records this version's interfaces and stored data in test/fixtures/stability.
// `npm run baselines -- RELEASE` records only the stored data of an earlier release. Backups are never replaced.

import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { weftVersion } from "../../src/core/index.ts";
import { weftProgram } from "../cli/weft-program.ts";
import { previousVersion, Release } from "../e2e/cluster/previous-version.ts";
import { clusterTests } from "../e2e/cluster/test-cluster.ts";
import { repositoryDir } from "../support/fixture-file.ts";
import { breakingChanges, type Surface } from "./breaking-changes.ts";
import { httpSurface } from "./http-surface.ts";
import { librarySurfaces } from "./library-surface.ts";
import { recordBackups } from "./record-backups.ts";

const fixtures = join(repositoryDir(), "test/fixtures/stability");

/** Formats a surface with one sorted line per entry, to keep diffs small. */
function format(surface: Surface): string {
  const sections = Object.entries(surface).map(([section, shapes]) => {
    const lines = Object.entries(shapes).map((entry) => entry.map((part) => JSON.stringify(part)).join(": "));
    return `"${section}": {\n${lines.sort().join(",\n")}\n}`;
  });
  return `{\n${sections.join(",\n")}\n}\n`;
}

function recordInterfaces(): void {
  for (const [name, surface] of Object.entries({ http: httpSurface(), ...librarySurfaces() })) {
    const file = join(fixtures, `${name}.json`);
    const changes = existsSync(file) ? breakingChanges(JSON.parse(readFileSync(file, "utf8")), surface) : [];
    for (const change of changes) console.warn(`Accepting a breaking change in ${name}.json: ${change}`);
    writeFileSync(file, format(surface));
  }
}

const release = Release.optional().parse(process.argv[2]);
if (release === undefined) recordInterfaces();

const dir = join(fixtures, "backups", `${release ?? weftVersion}-lab`);
if (existsSync(dir)) console.log(`Keeping the backups in ${dir}`);
else
  clusterTests({ joined: false, cleanUp: false })(`records the backups in ${dir}`, (fixture) =>
    recordBackups(fixture, release === undefined ? weftProgram : previousVersion(release), dir),
  );
