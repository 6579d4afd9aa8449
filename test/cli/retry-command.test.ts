import assert from "node:assert/strict";
import { test } from "node:test";
import { Command } from "commander";
import { withRetryCommand } from "../../src/cli/commands/retry-command.ts";
import { messageOf, WeftError } from "../../src/core/index.ts";

test("replaces the conflicting options and keeps the others", () => {
  const root = new Command("weft").option("-H, --host <url>");
  const init = root.command("init").option("--gossip-port <port>").option("--wireguard");
  root.parse("-H ssh://one init --gossip-port 7946 --wireguard".split(" "), { from: "user" });
  const error = new WeftError("PORT_IN_USE", "in use", { details: { flags: ["--gossip-port=7956"] } });
  assert.equal(
    messageOf(withRetryCommand(error, init)),
    "in use. To use free ports, run: weft --host=ssh://one init --wireguard --gossip-port=7956",
  );
});
