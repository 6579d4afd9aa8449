import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { z } from "zod";
import { messageOf, WeftError } from "../core/index.ts";
import { type Driver, type DriverKit, driverKit } from "../network/drivers/index.ts";

const isFunction = (value: unknown) => typeof value === "function";
const DriverModule = z.object({ default: z.custom<(kit: DriverKit) => unknown>(isFunction) });
/** A minimal shape check for driver objects. */
const DriverShape = z.object({
  name: z.string().min(1),
  capabilities: z.object({}),
  planEndpoint: z.custom(isFunction),
});

/** Loads driver modules from `paths`. Throws INVALID_CONFIG. */
export function loadDrivers(paths: readonly string[]): readonly Driver[] {
  return paths.map((path) => {
    const invalid = (why: string, cause?: unknown) =>
      new WeftError("INVALID_CONFIG", `weft-drivers: ${path}: ${why}`, { cause });
    let driver: unknown;
    try {
      driver = DriverModule.safeParse(createRequire(path)(path)).data?.default(driverKit);
    } catch (error) {
      throw invalid(messageOf(error).split("\n")[0] ?? "", error);
    }
    if (!DriverShape.safeParse(driver).success)
      throw invalid("the default export must be a function that returns a driver");
    return driver as Driver; // zod's output would drop the other methods
  });
}

const DriverPaths = z.array(z.string());

/** Saves the driver module paths so that a purge can load them without the config file. */
export function saveDriverPaths(root: string, paths: readonly string[]): void {
  const file = join(root, "drivers.json");
  if (paths.length > 0 || existsSync(file)) writeFileSync(file, JSON.stringify(paths), { mode: 0o600 });
}

/** Returns the saved driver module paths, skipping modules that have since been deleted. */
export function savedDriverPaths(root: string): readonly string[] {
  const file = join(root, "drivers.json");
  const saved = existsSync(file) ? readFileSync(file, "utf8") : ""; // a full disk can also leave it empty
  return saved === "" ? [] : DriverPaths.parse(JSON.parse(saved)).filter(existsSync);
}
