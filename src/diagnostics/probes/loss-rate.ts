// Packet loss is measured with a burst of echoes, each on its own flow. Daemons return echoes in order, so a
// busy or restarting daemon leaves one continuous gap in the replies, whereas a lossy path scatters them.

/** Number of echoes in a burst. */
export const burstSize = 50;
/** The lowest loss rate that is reported as a problem. */
const minReportedPercent = 5;
/** Smaller changes are sampling noise, and don't justify a write to the cluster's store. */
const minChangePercent = 20;

/**
 * Returns the percentage of echoes that were lost, given which got a reply, in the order they were sent.
 * Returns undefined if the burst was interrupted and is therefore inconclusive.
 */
export function lossPercentOf(replied: readonly boolean[]): number | undefined {
  if (!replied.includes(true)) return 100;
  const sample = replied.slice(replied.indexOf(true), replied.lastIndexOf(true) + 1);
  const missed = sample.filter((hasReply) => !hasReply).length;
  const gaps = sample.filter((hasReply, at) => !hasReply && sample[at - 1]).length;
  if (gaps < 2 && (missed > 1 || sample.length < replied.length / 2)) return undefined;
  return Math.round((100 * missed) / sample.length);
}

/** Returns the partial loss to report after a measurement, if any. A report stays until nothing is lost. */
export function lossToReport(reported: number | undefined, measured: number | undefined): number | undefined {
  if (measured === undefined) return reported;
  if (measured === 0 || measured === 100) return undefined;
  if (reported === undefined) return measured >= minReportedPercent ? measured : undefined;
  return Math.abs(measured - reported) >= minChangePercent ? measured : reported;
}
