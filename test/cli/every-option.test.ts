import assert from "node:assert/strict";
import { Writable } from "node:stream";
import { suite, test } from "node:test";
import type { Command, Option } from "commander";
import { CliContext } from "../../src/cli/framework/context.ts";
import { weftProgram } from "../../src/cli/program.ts";
import { weft } from "./cli-fixture.ts";

/** A command with no subcommands, and its path from the root command. */
interface Leaf {
  readonly path: readonly string[];
  readonly command: Command;
}

const discard = new Writable({ write: (_chunk, _encoding, done) => done() });
const context = new CliContext({
  env: {},
  stdin: process.stdin,
  stdout: discard,
  stderr: discard,
  terminals: () => ({ stdin: false, stdout: false, stderr: false, size: { columns: 80, rows: 24 } }),
  isRoot: () => true,
  timeout: () => new AbortController().signal,
  cwd: () => "/",
  now: () => 0,
});

const leaves = leavesOf(weftProgram(context), []);

function leavesOf(command: Command, path: readonly string[]): readonly Leaf[] {
  const below = command.commands.filter((one) => one.name() !== "help");
  if (below.length === 0) return [{ path, command }];
  return below.flatMap((one) => leavesOf(one, [...path, one.name()]));
}

const usageExitCode = ({ path }: Leaf): number =>
  ["run", "exec", "container run", "container exec", "lab exec", "service exec", "service run"].includes(
    path.join(" "),
  )
    ? 125
    : 2;

/** Returns a placeholder for each required argument. */
function operandsOf({ command }: Leaf): readonly string[] {
  return command.registeredArguments.filter(({ required }) => required).map(() => "web");
}

/** Asserts that the arguments cause a usage error without any request to the daemon. */
async function assertRejected(leaf: Leaf, args: readonly string[], message: RegExp): Promise<void> {
  const { status, stdout, stderr, calls } = await weft([...leaf.path, ...args]);
  assert.match(stderr, message);
  assert.match(stderr, /^weft: [^\n]+\n$/);
  assert.deepEqual({ status, stdout, calls }, { status: usageExitCode(leaf), stdout: "", calls: [] });
}

for (const leaf of leaves)
  suite(`weft ${leaf.path.join(" ")}`, () => {
    const { command, path } = leaf;
    const see = `see \`weft ${RegExp.escape(path.join(" "))} --help\``;

    test("rejects an unknown option", () =>
      assertRejected(
        leaf,
        ["--no-such-option", ...operandsOf(leaf)],
        new RegExp(`unknown option '--no-such-option'; ${see}`),
      ));

    const required = command.registeredArguments.filter((one) => one.required);
    if (required.length > 0)
      test("rejects a missing argument", () =>
        assertRejected(
          leaf,
          required.slice(1).map(() => "web"),
          new RegExp(`missing required argument '${required.at(-1)?.name()}'; ${see}`),
        ));

    if (!command.registeredArguments.some(({ variadic }) => variadic))
      test("rejects too many arguments", () =>
        assertRejected(
          leaf,
          [...command.registeredArguments.map(({ argChoices }) => argChoices?.[0] ?? "web"), "more"],
          new RegExp(`too many arguments for '${path.at(-1)}'.*; ${see}`),
        ));

    for (const option of command.options.filter((one) => one.required))
      test(`rejects ${option.long} without a value`, () =>
        assertRejected(
          leaf,
          [nameOf(option)],
          new RegExp(`option '${RegExp.escape(option.flags)}' argument missing; ${see}`),
        ));
  });

function nameOf(option: Option): string {
  return option.long ?? option.short ?? "";
}
