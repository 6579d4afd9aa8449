/** Delay before checking for an open inspector, so that short CLI commands never load the module. */
const checkAfterMs = 100;

/**
 * Prevents SIGUSR1 from starting Node's inspector, which would let any local user run code in this process.
 * Operators commonly send daemons this signal to reopen log files. Every weft entry point calls this first.
 * `--inspect` still works.
 */
export function disableDebugger(): void {
  process.on("SIGUSR1", () => {}); // a listener replaces Node's own handler
  if ([...process.execArgv, process.env.NODE_OPTIONS].join(" ").includes("--inspect")) return;
  // A SIGUSR1 received during Node's startup can still open the inspector, so check for it later.
  setImmediate(() => setTimeout(closeDebugger, checkAfterMs).unref());
}

async function closeDebugger(): Promise<void> {
  if (!process.features.inspector) return;
  const inspector = await import("node:inspector");
  if (inspector.url() !== undefined) inspector.close();
}
