// Kills a process once stdin, a pipe from the daemon or CLI that feeds it, closes. See input-guard.ts.
import { text } from "node:stream/consumers";
import { disableDebugger, systemClock } from "../../core/index.ts";
import { killTree } from "./hang-up.ts";

disableDebugger();
void text(process.stdin).then(async () => {
  killTree(JSON.parse(process.argv[2] ?? ""));
  await systemClock.sleep(2000); // hold the input while the kernel kills a container's other processes
});
