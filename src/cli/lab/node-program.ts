// Init process of a lab node. It adopts orphaned processes and lets the kernel reap them. It never exits, so
// the node's containers keep running when the daemon is killed.
import { disableDebugger } from "../../core/index.ts";
import { sys } from "../../linux/kernel/index.ts";

disableDebugger();
sys.ignoreChildren();
setInterval(() => {}, 2 ** 31 - 1); // keeps the process alive
