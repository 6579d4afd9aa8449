// Process 1 of a lab's node. Processes whose parent has ended become its children, and it lets the kernel reap them. It
// never ends by itself, so the node's containers go on when somebody kills the node's daemon.
import { refuseDebugger } from "../core/index.ts";
import { sys } from "../kernel/index.ts";

refuseDebugger();
sys.ignoreChildren();
setInterval(() => {}, 2 ** 31 - 1); // keeps the process alive
