const hour = 1;
const day = 24 * hour;

/** Display units for long durations. Each is used for durations shorter than `end` hours. */
const longUnits = [
  { name: "hours", hours: hour, end: 2 * day },
  { name: "days", hours: day, end: 14 * day },
  { name: "weeks", hours: 7 * day, end: 60 * day },
  { name: "months", hours: 30 * day, end: 730 * day },
] as const;

/**
 * Formats a duration as `3 minutes`, `About an hour` or `2 weeks`, matching Docker (`HumanDuration` in
 * docker/go-units, duration.go). Negative durations are treated as 0.
 */
export function durationText(durationMs: number): string {
  const seconds = Math.floor(durationMs / 1000);
  if (seconds < 1) return "Less than a second";
  if (seconds === 1) return "1 second";
  if (seconds < 60) return `${seconds} seconds`;
  const minutes = Math.floor(seconds / 60);
  if (minutes === 1) return "About a minute";
  if (minutes < 60) return `${minutes} minutes`;
  const hours = Math.round(seconds / 3600);
  if (hours === 1) return "About an hour";
  const unit = longUnits.find(({ end }) => hours < end) ?? { name: "years", hours: 365 * day };
  return `${Math.floor(hours / unit.hours)} ${unit.name}`;
}

const msPerUnit: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};

/** Parses a duration such as `90s` or `1h30m` into ms. Returns undefined if it is invalid. */
export function parseDuration(text: string): number | undefined {
  if (!/^(\d+(\.\d+)?(ms|[smhd]))+$/.test(text)) return undefined;
  const parts = [...text.matchAll(/([\d.]+)(ms|[smhd])/g)];
  return parts.reduce((sum, [, number, unit = ""]) => sum + Number(number) * (msPerUnit[unit] ?? 0), 0);
}

/** Parses a size such as `4096`, `64k` or `1.5GiB` into bytes (base 1024). Undefined if invalid. */
export function parseByteSize(text: string): number | undefined {
  const [, number, unit = "b"] = /^(\d+(?:\.\d+)?) ?(?:([kmgt])i?)?b?$/i.exec(text) ?? [];
  const bytes = Math.floor(Number(number) * 1024 ** "bkmgt".indexOf(unit.toLowerCase()));
  return Number.isSafeInteger(bytes) ? bytes : undefined;
}

/** Formats a size in decimal units as Docker does, such as `12.5MB`. */
export function byteSizeText(bytes: number): string {
  const rounded = Number(bytes.toPrecision(3));
  const power = Math.min(4, Math.floor(Math.log10(Math.max(1, rounded)) / 3));
  return `${Number((rounded / 1000 ** power).toPrecision(3))}${["B", "kB", "MB", "GB", "TB"][power]}`;
}
