import assert from "node:assert/strict";
import { test } from "node:test";
import { withFakeHost } from "./network/cnm/world.ts";
import {
  playScenario,
  readScenario,
  scenarioNames,
  scenarioNeeds,
  scenarioOptions,
  testOnLinux,
  updating,
  writeScenario,
} from "./support/scenario-runner.ts";

for (const name of scenarioNeeds.flatMap(scenarioNames))
  test(`scenario ${name} matches its golden file in a dry run`, () =>
    withFakeHost(async (world) => {
      const text = readScenario(name);
      const played = await playScenario(world, text);
      if (updating) writeScenario(name, played);
      else assert.equal(played, text);
    }, scenarioOptions));

for (const name of scenarioNames("")) testOnLinux(name);
