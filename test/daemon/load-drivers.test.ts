import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { loadDrivers } from "../../src/daemon/load-drivers.ts";
import { NativeDriver } from "../../src/drivers/index.ts";

const pathOf = (relative: string) => fileURLToPath(new URL(relative, import.meta.url));

test("a module makes its driver with the daemon's classes", () => {
  const [driver] = loadDrivers([pathOf("../../examples/flat-driver.js")]);
  assert.ok(driver instanceof NativeDriver);
  assert.equal(driver.name, "flat");
});

test("a module that is missing or makes no driver is named", () => {
  const message = "weft-drivers: /not/there.js: Cannot find module '/not/there.js'";
  assert.throws(() => loadDrivers(["/not/there.js"]), { code: "INVALID_CONFIG", message });
  assert.throws(() => loadDrivers([pathOf("../networks/no-cluster.js")]), {
    message: /its default export should be a function that returns a driver/,
  });
});
