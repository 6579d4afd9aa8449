// The storage rules, which every request that can start a task must pass:
//
// 1. A task runs where its storage is (one-place.ts).
// 2. A second copy of a program needs consent (second-copies.ts).
// 3. A stack keeps its data mounted (keep-mounted.ts).
// 4. The node checks before each start (../agent/task-storage.ts).
//
// The first three are pure: records, a survey and specs go in, and problems and writes come out.

import { WeftError } from "../../core/index.ts";
import type { TaskRecord } from "../model/records.ts";
import { keepMounted } from "./keep-mounted.ts";
import type { Service } from "./mounts.ts";
import { keepInOnePlace } from "./one-place.ts";
import type { StorageWrites } from "./record.ts";
import { Check, type StorageFacts, type StorageProblem } from "./request.ts";
import { refuseSecondCopies } from "./second-copies.ts";

export interface Verdict {
  /** Unless this is empty, the request must change nothing. */
  readonly problems: readonly StorageProblem[];
  readonly writes: StorageWrites;
  /** The tasks to replace, because they run somewhere other than their storage. */
  readonly misplaced: readonly TaskRecord[];
  /** The images that the answer depends on and the survey lacks, each with a service that runs it. */
  readonly missingImages: ReadonlyMap<string, Service>;
}

export function applyRules(facts: StorageFacts): Verdict {
  const check = new Check(facts);
  keepMounted(check);
  keepInOnePlace(check);
  refuseSecondCopies(check);
  const { problems, leftBehind, storage, misplaced, missingImages } = check;
  // The flag covers the whole request, so one error lists everything that it would allow.
  if (leftBehind.size > 0 && !facts.abandonsData) {
    const message = `a replica would start without its data: ${[...leftBehind].join("; ")}. Undo the change, or use --abandon-data to start without it`;
    problems.push({ error: new WeftError("VOLUME_CONFLICT", message) });
  }
  return { problems, writes: storage.writes, misplaced, missingImages };
}
