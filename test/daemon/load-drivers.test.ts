import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { loadDrivers } from "../../src/daemon/load-drivers.ts";
import { NativeDriver } from "../../src/network/drivers/index.ts";

const pathOf = (relative: string) => fileURLToPath(new URL(relative, import.meta.url));

test("loads a custom network driver from a JavaScript file", () => {
  const [driver] = loadDrivers([pathOf("../../examples/flat-driver.ts")]);
  assert.ok(driver instanceof NativeDriver);
  assert.equal(driver.name, "flat");
});

test("reports a driver module that is missing or does not export a driver factory", () => {
  const message = "weft-drivers: /not/there.js: Cannot find module '/not/there.js'";
  assert.throws(() => loadDrivers(["/not/there.js"]), { code: "INVALID_CONFIG", message });
  assert.throws(() => loadDrivers([pathOf("../containers/networking/no-cluster.ts")]), {
    message: /the default export must be a function that returns a driver/,
  });
});
