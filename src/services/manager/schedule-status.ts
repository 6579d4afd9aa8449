import { parseSchedule, type ScheduleStatus } from "../../api/index.ts";
import { compact, timeText } from "../../core/index.ts";
import type { ServiceRecord } from "../model/records.ts";
import { startDeadlineMs } from "../model/schedule.ts";

/** Describes a scheduled job's runs in API form. Returns undefined for other services. `now` is in Unix ms. */
export function scheduleStatus({ spec, schedule }: ServiceRecord, now: number): ScheduleStatus | undefined {
  if (spec.Schedule === undefined || schedule === undefined) return undefined;
  const { next, active, history, totals, lastSuccess } = schedule;
  // The margin allows for a leader whose clock is slightly ahead of this manager's.
  const isDelayed = next > parseSchedule(spec.Schedule)(now + startDeadlineMs);
  return {
    ...(spec.Replicas > 0 && { Next: timeText(next) }),
    ...(isDelayed && { IsClockBehind: true }),
    ...(active && { Active: { Id: active.id, Time: timeText(active.time) } }),
    ...(lastSuccess !== undefined && { LastSuccess: timeText(lastSuccess) }),
    History: history.toReversed().map(({ id, time, result, count, message, task }) => ({
      Time: timeText(time),
      Result: result,
      Count: count,
      Message: message,
      ...compact({ Id: id, FailedTask: task }),
    })),
    Totals: totals,
  };
}
