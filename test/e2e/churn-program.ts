// Runs random create, join, leave and delete operations in concurrent workers (lanes) until killed. Logs when
// each operation starts and ends. Takes one JSON argument with the controller options and a seed.
import { writeSync } from "node:fs";
import { Controller, type ControllerOptions } from "../../src/index.ts";
import { seededFraction } from "../support/seeded-random.ts";
import { type ChurnLine, execute, laneCount, laneState, validOperations } from "./churn.ts";

const { options, seed } = JSON.parse(process.argv[2] ?? "") as {
  readonly options: ControllerOptions;
  readonly seed: number;
}; // from the test

/** Writes synchronously so that a SIGKILL cannot lose the line. */
function report(line: ChurnLine): void {
  writeSync(1, `${JSON.stringify(line)}\n`);
}

async function runLane(controller: Controller, lane: number): Promise<never> {
  const random = seededFraction(seed * laneCount + lane);
  for (;;) {
    const choices = validOperations(lane, laneState(controller, lane));
    const operation = choices[Math.floor(random() * choices.length)];
    if (operation === undefined) throw new Error("a lane can always do something");
    report({ lane, step: "begin", operation });
    await execute(controller, operation);
    report({ lane, step: "done", operation });
  }
}

writeSync(1, "opening\n");
const controller = await Controller.open(options);
writeSync(1, "opened\n");
await Promise.all(Array.from({ length: laneCount }, (_, lane) => runLane(controller, lane)));
