// Runs each golden file in test/scenarios both as a dry run and on Linux. Both runs must produce the expected
// text. A line starting with `$` is a command. It is followed by its output, or `! CODE: message` on error,
// and then a `-`/`+` diff of the state tables (kernel, records, held). `$ tables` prints the full tables, and
// `#` starts a comment.
//
// To regenerate the files, run this command and review the diff:
//    npm test -- --update scenarios
import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { isWeftError } from "../../src/core/index.ts";
import { dumpState, StableNames } from "../network/cnm/records/state-dump.ts";
import { runCommand } from "../network/cnm/scenario-commands.ts";
import { StaticRouteDriver } from "../network/cnm/static-route-driver.ts";
import { WireDriver } from "../network/cnm/wire-driver.ts";
import { type World, type WorldOptions, withLinux } from "../network/cnm/world.ts";
import { repositoryDir } from "./fixture-file.ts";

/** Whether to regenerate the golden files instead of comparing against them. */
export const updating = process.env.WEFT_UPDATE_SCENARIOS === "1";

/** Test drivers that scenarios can use in addition to the built-in ones. */
export const scenarioOptions: WorldOptions = {
  drivers: (_admin, facts) => [new StaticRouteDriver(facts), new WireDriver()],
};

function dir(): string {
  return join(repositoryDir(), "test/scenarios");
}

/** Scenario groups by kernel requirement: none, macvlan, or the full Debian kernel. */
export const scenarioNeeds = ["", "macvlan", "full-kernel"] as const;

/** Lists the scenarios in one group. Each name includes its subdirectory. */
export function scenarioNames(needs: (typeof scenarioNeeds)[number]): readonly string[] {
  const files = readdirSync(join(dir(), needs)).filter((name) => name.endsWith(".txt"));
  return files.map((name) => join(needs, name.slice(0, -".txt".length))).sort();
}

export function readScenario(name: string): string {
  return readFileSync(join(dir(), `${name}.txt`), "utf8");
}

export function writeScenario(name: string, text: string): void {
  writeFileSync(join(dir(), `${name}.txt`), text);
}

/** Runs a scenario's commands and returns the transcript with their actual results. */
export async function playScenario(world: World, text: string): Promise<string> {
  const names = new StableNames();
  const out: string[] = [];
  let tables = await dumpState(world, names);
  for (const line of text.split("\n")) {
    if (line.startsWith("#") || line === "") out.push(line);
    if (!line.startsWith("$")) continue;
    out.push(line);
    const command = line.slice(1).trim();
    if (command === "tables") {
      out.push(...tables.map((one) => `  ${one}`));
      continue;
    }
    out.push(...(await outcomeOf(world, names, command)));
    const now = await settledTables(world, names);
    out.push(...world.events.splice(0).map((event) => `event ${names.in(JSON.stringify(event))}`));
    out.push(...difference(tables, now));
    tables = now;
  }
  return out.join("\n");
}

/** Defines a test that runs a scenario on the real kernel and compares it with its golden file. */
export function testOnLinux(name: string): void {
  test(`scenario ${name} matches its golden file on Linux`, () =>
    withLinux(async (world) => {
      const text = readScenario(name);
      assert.equal(await playScenario(world, text), text);
    }, scenarioOptions));
}

async function settledTables(world: World, names: StableNames): Promise<readonly string[]> {
  names.learn(world);
  await world.settle();
  return dumpState(world, names);
}

async function outcomeOf(world: World, names: StableNames, command: string): Promise<readonly string[]> {
  try {
    const shown = await runCommand(world, names, command);
    names.learn(world);
    return shown.map((line) => `  ${names.in(line)}`);
  } catch (error) {
    if (!isWeftError(error)) throw error;
    names.learn(world);
    return `! ${error.code}: ${names.in(error.message)}`.split("\n");
  }
}

function difference(before: readonly string[], after: readonly string[]): string[] {
  return [
    ...without(before, after).map((line) => `- ${line}`),
    ...without(after, before).map((line) => `+ ${line}`),
  ];
}

function without(lines: readonly string[], others: readonly string[]): string[] {
  const rest = [...others];
  return lines.filter((line) => {
    const at = rest.indexOf(line);
    if (at >= 0) rest.splice(at, 1);
    return at < 0;
  });
}
