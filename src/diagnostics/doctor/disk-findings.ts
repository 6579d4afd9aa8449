import { type Disk, defineFindings, type Finding, percentUsed, type Usage } from "../../api/index.ts";
import { byteSizeText } from "../../core/index.ts";

const finding = defineFindings({
  "disk/filling": (a: { path: string; percent: number; availableBytes: number }) => [
    "warning",
    `the disk that holds ${a.path} is ${a.percent}% full, with ${byteSizeText(a.availableBytes)} left`,
    advice,
  ],
  "disk/few-inodes": (a: { path: string; percent: number }) => [
    "warning",
    `the disk that holds ${a.path} has used ${a.percent}% of its inodes, which limit the number of files`,
    advice,
  ],
});

const advice =
  "enlarge the disk or delete files. To remove unused images, run `weft image prune --all` on that host, or the same command with docker or podman";

// The rules in examples/monitoring/alerts.yaml use the same thresholds.
const warningPercent = 90;
/** A large disk with this much left is not about to fill, whatever its percentage. */
const plenty = { bytes: 50e9, inodes: 1e6 } as const;

/** Warns about disks that are running out of space or inodes. */
export function diskUsageFindings(disks: readonly Disk[]): readonly Finding[] {
  const isLow = (usage: Usage, enough: number) =>
    percentUsed(usage) >= warningPercent && usage.Available < enough;
  return disks.flatMap(({ Path: path, Bytes, Inodes }) => {
    if (isLow(Bytes, plenty.bytes))
      return finding("disk/filling", path, {
        path,
        percent: percentUsed(Bytes),
        availableBytes: Bytes.Available,
      });
    if (isLow(Inodes, plenty.inodes))
      return finding("disk/few-inodes", path, { path, percent: percentUsed(Inodes) });
    return [];
  });
}
