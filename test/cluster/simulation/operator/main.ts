// Runs one operator session (see session.ts) per seed. The argument is a range of seeds.
import { runSeeds } from "../schedules/run-seeds.ts";
import { useHostDisks } from "./host-disks.ts";
import { Outcomes } from "./outcomes.ts";
import { runSession } from "./session.ts";

/** A smaller batch may miss a rare outcome by chance. */
const minSeedsForCoverage = 100;

useHostDisks();
const outcomes = new Outcomes();
const { count, failures } = await runSeeds(process.argv[2], (cluster, seed) =>
  runSession(cluster, seed, outcomes),
);
const missing = count < minSeedsForCoverage ? [] : outcomes.missing();
if (count >= minSeedsForCoverage) console.error(outcomes.summary());
for (const outcome of missing) console.error(`no seed had this outcome: ${outcome}`);
process.exit(failures + missing.length === 0 ? 0 : 1);
