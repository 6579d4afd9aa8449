// `npm run formats`: records the snapshots of the current format and protocol versions, unless they exist.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryDir } from "../../support/fixture-file.ts";
import { differences, formatSnapshot } from "./snapshot.ts";
import { changeProblem, frozenProblem, protocol, snapshotFile, store } from "./versions.ts";

for (const versioned of [store, protocol]) {
  const { name, version, current, recorded } = versioned;
  const file = snapshotFile(name, version);
  const problem = frozenProblem(versioned) ?? (recorded.has(version) ? changeProblem(versioned) : undefined);
  if (problem !== undefined) {
    console.error(problem);
    process.exitCode = 1;
  } else if (recorded.has(version)) console.log(`${file} is up to date`);
  else {
    writeFileSync(join(repositoryDir(), file), formatSnapshot(current), { flag: "wx" });
    console.log(`Wrote ${file}`);
    for (const change of differences(recorded.get(version - 1) ?? current, current))
      console.log(`  ${change}`);
  }
}
