// Reads src/, both as text and as modules. Formats are found by searching the source rather than listed, so
// that a new one can't be overlooked, and modules needn't export their private schemas for a test.

import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { registerHooks } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { repositoryDir } from "../../support/fixture-file.ts";
import type { Shape } from "./shape.ts";

/** The text of each file without its comment lines, by path from the repository's root. */
const sources: ReadonlyMap<string, string> = new Map(
  globSync("src/**/*.ts", { cwd: repositoryDir() })
    .sort()
    .map((file) => [
      file,
      readFileSync(join(repositoryDir(), file), "utf8").replace(/^ *(\/\/|\/?\*).*\n/gm, ""),
    ]),
);

export function sourceOf(file: string): string {
  return sources.get(file) ?? assert.fail(`${file} doesn't exist. Update its path in test/stability/formats`);
}

/** Returns the files that match every pattern. */
export function filesWith(...patterns: readonly RegExp[]): readonly string[] {
  return [...sources.keys()].filter((file) => patterns.every((one) => sourceOf(file).search(one) >= 0));
}

/** Returns all of a module's top-level constants, exported or not. The module is evaluated a second time. */
async function allConstantsOf(file: string): Promise<Readonly<Record<string, unknown>>> {
  const url = `${pathToFileURL(join(repositoryDir(), file))}?constants`;
  const names = Array.from(sourceOf(file).matchAll(/^(?:export )?const (\w+)/gm), ([, name]) => name);
  const hooks = registerHooks({
    load(loading, context, next) {
      const loaded = next(loading, context);
      if (loading !== url) return loaded;
      return {
        ...loaded,
        source: `${Buffer.from(loaded.source)}\nexport const allConstants = { ${names} };`,
      };
    },
  });
  using cleanup = new DisposableStack();
  cleanup.defer(() => hooks.deregister());
  return (await import(url)).allConstants;
}

/** Returns some of a module's top-level constants, by name. */
export async function constantsOf(file: string, ...names: readonly string[]) {
  const all = await allConstantsOf(file);
  const missing = (name: string) =>
    `${file} has no constant ${name}. Update its name in test/stability/formats`;
  return Object.fromEntries(names.map((name) => [name, all[name] ?? assert.fail(missing(name))]));
}

/**
 * Returns the objects that `call` creates anywhere in src/, other than in the files in `except`. `isResult`
 * recognizes them. Throws if one isn't assigned to a top-level constant.
 */
export async function resultsOf(
  call: RegExp,
  isResult: (value: unknown) => boolean,
  except: readonly string[],
) {
  const results = [];
  for (const file of filesWith(call).filter((one) => !except.includes(one))) {
    const found = Object.values(await allConstantsOf(file)).filter((value) => isResult(Object(value)));
    const calls = sourceOf(file).match(new RegExp(call, "g")) ?? [];
    assert.ok(
      found.length === calls.length,
      `${file} must assign the result of each ${calls[0]}…) to a top-level constant, so that its format can be checked`,
    );
    results.push(...found);
  }
  return results;
}

/** Describes a module's constants by their values. */
export async function valuesOf(file: string, ...names: readonly string[]): Promise<Shape> {
  const constants = Object.entries(await constantsOf(file, ...names));
  return Object.fromEntries(constants.map(([name, value]) => [name, JSON.stringify(value)]));
}

/**
 * Describes an interface, for data that is validated by hand to keep zod out of the CLI's startup. It follows
 * the other interfaces that `text` declares, and throws on any other named type.
 */
export function interfaceIn(text: string, name: string, path = name): Shape {
  const body = new RegExp(`interface ${name} \\{\\n(.*?)\\n\\}`, "s").exec(text)?.[1];
  assert.ok(body, `cannot see into type ${name} at ${path}. Declare it as an interface without a base`);
  const shape: Record<string, string> = {};
  for (const line of body.split("\n").filter((one) => one !== "")) {
    const [, field, question, declared] =
      /^ {2}(?:readonly )?(\w+)(\??): (.+);(?: \/\/.*)?$/.exec(line) ??
      assert.fail(`cannot see into "${line.trim()}" in interface ${name}. Declare each field on one line`);
    const type = declared.replaceAll(/readonly | \| undefined/g, "");
    const named =
      type.replaceAll(/"[^"]*"|\w+\??:/g, "").match(/\b(?!(?:Readonly|Record|Id)\b)[A-Z]\w*/g) ?? [];
    const anonymous = named.reduce((rest, one) => rest.replace(one, "object"), type);
    shape[`${path}.${field}`] = question ? `optional ${anonymous}` : anonymous;
    for (const one of named) Object.assign(shape, interfaceIn(text, one, `${path}.${field}`));
  }
  return shape;
}
