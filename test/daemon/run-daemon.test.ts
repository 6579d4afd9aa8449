import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { withDaemon } from "../e2e/daemon/test-daemon.ts";

/** A driver whose timer keeps the daemon's event loop alive. */
const leakyDriver = `if (process.argv.includes("daemon")) setInterval(() => {}, 1000);
export default () => ({ name: "leaky", capabilities: { scope: "local" }, planEndpoint: () => [] });`;

test("the daemon exits after shutting down, even if a handle is still open", () =>
  withDaemon(
    async (daemon) => {
      const module = join(daemon.dir, "driver.mjs");
      const config = join(daemon.dir, "weft.json");
      writeFileSync(module, leakyDriver);
      writeFileSync(config, JSON.stringify({ "weft-drivers": [module] }));
      await daemon.start("--config", config);
      await daemon.ok("down");
    },
    { started: false },
  ));
