/** The default time from the stop signal to SIGKILL, in seconds. */
export const defaultStopTimeout = 10;

/** Returns the container fields for a service's grace period, if the user has set one. */
export function stopTimeoutFields(StopTimeout: number | undefined) {
  if (StopTimeout === undefined) return {};
  return { StopTimeout, IsStopTimeoutSet: StopTimeout === defaultStopTimeout || undefined };
}
