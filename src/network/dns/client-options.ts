/**
 * Adds the resolv.conf option that makes clients keep retrying while the daemon restarts, unless their timing is
 * already set. musl spreads its attempts over five seconds, so its last one moves from 2.5 s to 3.75 s.
 */
export function withRetryOption(options: readonly string[]): readonly string[] {
  return options.some((option) => /^(attempts|timeout):/.test(option)) ? options : [...options, "attempts:4"];
}
