// Gives each simulated host its own host directories. All daemons share this process, so the functions with which
// they inspect a path are redirected to the disk of the host whose code is running.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { isWithin, scratchPaths } from "./storage.ts";

const currentDisk = new AsyncLocalStorage<string>();
const redirected = ["/srv", ...scratchPaths];

/** Runs `work`, and all that it starts, on the host whose root directory is `disk`. */
export function onDisk<T>(disk: string, work: () => T): T {
  return currentDisk.run(disk, work);
}

/** Returns the directory that stands for `/` when a daemon opens `path`, or "" for a real path. */
function rootFor(path: unknown): string {
  if (typeof path !== "string" || !redirected.some((prefix) => isWithin(path, prefix))) return "";
  return currentDisk.getStore() ?? assert.fail(`${path} was read outside of any host`);
}

function redirect<Rest extends unknown[], T>(real: (path: string, ...rest: Rest) => T) {
  return (path: string, ...rest: Rest): T => {
    const root = rootFor(path);
    return real(root === "" ? path : root + path, ...rest);
  };
}

/** Patches `node:fs` for the rest of the process. */
export function useHostDisks(): void {
  const { realpathSync } = fs;
  Object.assign(fs, {
    existsSync: redirect(fs.existsSync),
    statSync: redirect(fs.statSync),
    lstatSync: redirect(fs.lstatSync),
    opendirSync: redirect(fs.opendirSync),
    readdirSync: redirect(fs.readdirSync),
    realpathSync: (path: string) => realpathSync(rootFor(path) + path).slice(rootFor(path).length),
  });
  // Virtual time doesn't wait for the thread pool, so using it would make seeds vary.
  Object.assign(fs.promises, {
    stat: async (path: string) => fs.statSync(path),
    lstat: async (path: string) => fs.lstatSync(path),
    opendir: async (path: string) => fs.readdirSync(path, { withFileTypes: true }), // only iterated
    realpath: async (path: string) => fs.realpathSync(path),
  });
  syncBuiltinESMExports();
}
