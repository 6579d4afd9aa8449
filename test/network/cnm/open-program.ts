// Test helper that opens a controller in a separate process, prints the result as a JSON line, and runs until
// killed. Arguments: root directory, network namespace, effective UID.
import { writeSync } from "node:fs";
import { isWeftError, messageOf } from "../../../src/core/index.ts";
import { Controller } from "../../../src/network/cnm/index.ts";

const [root = "", hostNetns = "", user = "0"] = process.argv.slice(2);
if (user !== "0") process.seteuid?.(Number(user));
try {
  const controller = await Controller.open({ root, hostNetns });
  if (controller.networks().length === 0) await controller.createNetwork("bridge", "of-the-other");
  writeSync(1, `${JSON.stringify({ open: true })}\n`);
  setInterval(() => {}, 60_000);
} catch (error) {
  const code = isWeftError(error) ? error.code : "";
  writeSync(1, `${JSON.stringify({ code, message: messageOf(error) })}\n`);
}
