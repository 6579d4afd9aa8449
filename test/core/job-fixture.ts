import { type Clock, Jobs, messageOf, systemClock, systemRandom } from "../../src/core/index.ts";

/** Returns a job runner that appends its log messages to `log`. */
export function testJobs(
  clock: Pick<Clock, "sleep"> = systemClock,
  log: string[] = [],
  random = systemRandom,
): Jobs {
  const write = (fields: object, message: string) => {
    const { job, err }: { job?: unknown; err?: unknown } = fields;
    log.push([job, message, ...(err === undefined ? [] : [messageOf(err)])].join(": "));
  };
  return new Jobs({ clock, random, log: { info: write, warn: write } });
}
