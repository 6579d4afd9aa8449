// Adds the platform-specific packages that npm omits from package-lock.json when the registry only serves our
// own platform. `npm ci` rejects a lockfile without them. Run after changing dependencies.
import { readFileSync, writeFileSync } from "node:fs";

const file = "package-lock.json";
const lock = JSON.parse(readFileSync(file, "utf8"));
const { packages } = lock;

for (const { dev, optionalDependencies = {} } of Object.values(packages)) {
  for (const [name, range] of Object.entries(optionalDependencies)) {
    packages[`node_modules/${name}`] ??= platformPackage(name, range, dev);
  }
}

/** Builds a lockfile entry, inferring the platform from a package name like `cli-linux-x64-musl`. */
function platformPackage(name, range, dev) {
  const found = /(android|darwin|freebsd|linux|openbsd|win32)-([a-z0-9]+)(?:-(musl|glibc))?$/.exec(name);
  if (found === null)
    throw new Error(`${name} is missing from ${file}, and its platform cannot be inferred from its name`);
  const [, os, cpu, libc] = found;
  return {
    version: range.replace(/^[\^~]/, ""),
    cpu: [cpu],
    ...(dev ? { dev } : {}),
    ...(libc === undefined ? {} : { libc: [libc] }),
    optional: true,
    os: [os],
  };
}

const [root, ...rest] = Object.entries(packages);
lock.packages = Object.fromEntries([root, ...rest.sort(([a], [b]) => (a < b ? -1 : 1))]);
writeFileSync(file, `${JSON.stringify(lock, undefined, 2)}\n`);
