/** Short commands end before this time, in ms, and so save the time to load Node's module for the debugger. */
const checkAfterMs = 100;

/**
 * Keeps SIGUSR1 from opening Node's debugger, by which every user of the host could run code in this process. Operators send this
 * signal to daemons to make them reopen their logs. Each program of weft calls this first. Node's option `--inspect` still works.
 */
export function refuseDebugger(): void {
  process.on("SIGUSR1", () => {}); // a listener replaces Node's own handler
  if ([...process.execArgv, process.env.NODE_OPTIONS].join(" ").includes("--inspect")) return;
  // The signal may have come while Node was starting. Node acts on it again in its first turn of the event loop.
  setImmediate(() => setTimeout(closeDebugger, checkAfterMs).unref());
}

async function closeDebugger(): Promise<void> {
  if (!process.features.inspector) return;
  const inspector = await import("node:inspector");
  if (inspector.url() !== undefined) inspector.close();
}
