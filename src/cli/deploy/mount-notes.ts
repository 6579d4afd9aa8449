import type { MountSubstitute, StackChange } from "../../api/index.ts";

/** Says in indented lines what a service's new relative mounts became, and which local files it doesn't use. */
export function mountNotes({ Mounts = [] }: StackChange): string {
  const uploads = Mounts.filter(({ Volume, IsNew }) => Volume === undefined && IsNew);
  const volumes = Mounts.filter(
    ({ Volume, IsNew, HidesFiles }) => Volume !== undefined && (IsNew || HidesFiles),
  );
  const lines = volumes.map(describeVolume);
  if (uploads.length > 0)
    lines.unshift(`uploaded read-only: ${uploads.map(({ Path }) => `./${Path}`).join(", ")}`);
  return lines.map((line) => `  ${line}\n`).join("");
}

function describeVolume({ Path, Volume, IsEmpty, HidesFiles }: MountSubstitute): string {
  const unused = HidesFiles ? ", so your local files are not uploaded" : "";
  return `./${Path} is the ${IsEmpty ? "new, empty" : "existing"} volume ${Volume}${unused}`;
}

/** Returns a hint for a failed service with uploaded files, if the application's `log` reports EROFS. */
export function readOnlyHint({ Mounts = [] }: StackChange, log: string): string | undefined {
  if (!/\bEROFS\b|read-only file ?system/i.test(log)) return undefined;
  const uploads = Mounts.filter(({ Volume }) => Volume === undefined).map(
    ({ Path, Target }) => `${Target} (./${Path})`,
  );
  if (uploads.length === 0) return undefined;
  return `Its uploaded files are read-only: ${uploads.join(", ")}. If it writes there, mount a named volume instead`;
}
