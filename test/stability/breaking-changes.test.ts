import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { breakingChanges } from "./breaking-changes.ts";
import { surfacesOf } from "./library-surface.ts";

const original = `
interface Options { root: string; mode?: "nat" | "routed"; onEvent?(event: { what: string }): void }
interface Link { mtu: number; state: "up" | "down"; parent?: Link }
export declare function open(options: Options): Promise<Link>;
export declare abstract class Base { abstract plan(network: { id: string }): void; protected helper(): void }
export type Name = string;
/** @experimental */
export interface Stored { revision: number }
/** @experimental */
export declare function launch(): void;
export declare class Handle {
  /** @experimental */
  dump(): string;
  stored(): Stored;
}
export {};
`;

/** Each case edits the declarations above, and lists the breaking changes that this causes. */
const cases: readonly (readonly [from: string, to: string, ...expected: string[]])[] = [
  ["export {}", "export declare const more: 1; export {}"],
  ["Link", "Renamed"],
  ["root: string", "root?: string | URL; extra?: number"],
  ["mtu: number", "mtu: number; name: string"],
  ['"down"', '"down" | "dormant"'],
  ["what: string", "what: string; when: number"],
  ["id: string", "id: string; name: string"],
  ["options: Options", "options: Options, signal?: AbortSignal"],
  ["protected helper", "other"],
  ["revision: number", "generation: string"],
  ["Stored", "Saved"],
  ["function launch", "function spawn"],
  ["dump(): string", "print(depth: number): void"],
  ["stored()", "saved()", "Handle.result.stored was removed", "Handle.stored was removed"],
  ["export type Name", "/** @experimental */ export type Name", "Name was removed"],
  ["function open", "function start", "open was removed"],
  ["export type Name", "type Name", "Name was removed"],
  ["mode?", "kind?", "open.arg0.mode was removed"],
  ["root: string", "root: string; run: string", "open.arg0.run is now required"],
  ["root: string", "root: number", "open.arg0.root can no longer be string"],
  ["root: string", 'root: "/"', "open.arg0.root can no longer be string"],
  [' | "routed"', "", 'open.arg0.mode can no longer be "routed"'],
  ["options: Options", "options: Options, signal: AbortSignal", "open.arg1 is now required"],
  [
    "mtu: number",
    "mtu: number | null",
    "open.result.<0>.mtu can now be null",
    "open.result.<0>.parent.mtu can now be null",
  ],
  [
    "what:",
    "what?:",
    "open.arg0.onEvent.arg0.what can now be undefined",
    "open.arg0.onEvent.arg0.what is now optional",
  ],
  ["protected helper", "abstract check", "Base.result.check is now abstract", "Base.check is now abstract"],
];

test("tells breaking changes to declarations from compatible ones", (t) => {
  const dir = mkdtempSync(join(tmpdir(), "weft-declarations-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const files = [original, ...cases.map(([from, to]) => original.replaceAll(from, to))].map((text, i) => {
    const file = join(dir, `${i}.d.ts`);
    writeFileSync(file, text);
    return file;
  });
  const [before = assert.fail(), ...edited] = surfacesOf(files);
  assert.deepEqual(
    cases.map(([from, to], i) => [from, to, ...breakingChanges(before, edited[i] ?? assert.fail())]),
    cases,
  );
});
