const signals = ["SIGHUP", "SIGINT", "SIGTERM"] as const;

/** Runs `work` and then the synchronous `cleanUp`, even if a signal such as Ctrl-C ends the process. */
export async function withCleanup<T>(work: () => Promise<T>, cleanUp: () => void): Promise<T> {
  const finish = () => {
    for (const signal of signals) process.off(signal, interrupt);
    cleanUp();
  };
  const interrupt = (signal: NodeJS.Signals) => {
    finish();
    // The last of several nested calls restores the default action, which ends the process at once.
    if (process.listenerCount(signal) === 0) process.kill(process.pid, signal);
  };
  for (const signal of signals) process.on(signal, interrupt);
  return work().finally(finish);
}
