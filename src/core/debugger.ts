/** Delays the check so that short CLI commands exit without paying to load node:inspector. */
const checkAfterMs = 100;

/**
 * Prevents SIGUSR1 from starting Node's inspector, which would let any local user run code in this process.
 * Operators commonly send daemons this signal to reopen log files. Every weft entry point calls this first.
 * `--inspect` still works.
 */
export function disableDebugger(): void {
  process.on("SIGUSR1", () => {}); // a listener replaces Node's own handler
  if ([...process.execArgv, process.env.NODE_OPTIONS].join(" ").includes("--inspect")) return;
  // The signal may have arrived during Node's startup, and is handled again on the first event-loop tick.
  setImmediate(() => setTimeout(closeDebugger, checkAfterMs).unref());
}

async function closeDebugger(): Promise<void> {
  if (!process.features.inspector) return;
  const inspector = await import("node:inspector");
  if (inspector.url() !== undefined) inspector.close();
}
