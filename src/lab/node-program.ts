// Init process of a lab node. It adopts orphaned processes and lets the kernel reap them. It never exits, so
// the node's containers keep running when the daemon is killed.
import { refuseDebugger } from "../core/index.ts";
import { sys } from "../kernel/index.ts";

refuseDebugger();
sys.ignoreChildren();
setInterval(() => {}, 2 ** 31 - 1); // keeps the process alive
