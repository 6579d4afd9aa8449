// A volume with options maps to a mount(2) call. The options match Docker's `local` driver
// (docs.docker.com/reference/cli/docker/volume/create).

import { lookup } from "node:dns/promises";
import { mkdirSync } from "node:fs";
import { getSystemErrorMap } from "node:util";
import type { VolumeCreate } from "../../api/index.ts";
import { messageOf, privateText, WeftError } from "../../core/index.ts";
import { isKernelError, sys } from "../../linux/kernel/index.ts";
import { checkName } from "../../network/cnm/index.ts";

/** mount(8) options that map to mount(2) flags. All others are passed to the filesystem as data. */
const mountFlags: ReadonlyMap<string, number> = new Map([
  ["ro", sys.MS_RDONLY],
  ["nosuid", sys.MS_NOSUID],
  ["nodev", sys.MS_NODEV],
  ["noexec", sys.MS_NOEXEC],
  ["sync", sys.MS_SYNCHRONOUS],
  ["noatime", sys.MS_NOATIME],
  ["nodiratime", sys.MS_NODIRATIME],
  ["bind", sys.MS_BIND],
  ["rbind", sys.MS_BIND | sys.MS_REC],
  ...["defaults", "rw", "suid", "dev", "exec", "async", "atime", "relatime"].map(
    (option) => [option, 0] as const,
  ),
]);

/** Validates a volume's name and options. Throws INVALID_NAME or INVALID_OPTION. */
export function checkVolume({ Name, Options }: Pick<VolumeCreate, "Name" | "Options">): void {
  checkName("volume", Name);
  const { type, device, o: _, ...unknown } = Options;
  const [key] = Object.keys(unknown);
  if (key !== undefined)
    throw new WeftError(
      "INVALID_OPTION",
      `unknown option ${key} for volume ${Name}. Valid options are type, device and o`,
    );
  if (Object.keys(Options).length > 0 && !(type && device))
    throw new WeftError(
      "INVALID_OPTION",
      `volume ${Name} requires both the type and device options, for example type=none, o=bind and device=/srv/data`,
    );
}

/**
 * Mounts a volume. Throws VOLUME_UNAVAILABLE. The error omits the `o` option because it may contain a
 * password.
 */
export async function mountVolume({ Name, Options }: VolumeCreate, point: string): Promise<void> {
  const { type = "", device = "", o = "" } = Options;
  const words = o.split(",").filter((option) => option !== "");
  const flags = words.reduce((all, option) => all | (mountFlags.get(option) ?? 0), 0);
  mkdirSync(point, { recursive: true });
  try {
    const data = await withServerAddress(
      type,
      device,
      words.filter((option) => !mountFlags.has(option)),
    );
    await sys.mountAsync(device, point, type, flags, data.join());
    // Make the mount private, or unmounting it would propagate to submounts of a bind source.
    sys.mount(null, point, null, sys.MS_PRIVATE | sys.MS_REC, null);
    if ((flags & sys.MS_BIND) !== 0 && (flags & ~(sys.MS_BIND | sys.MS_REC)) !== 0)
      sys.mount(null, point, null, sys.MS_REMOUNT | flags, null); // bind flags need a remount
  } catch (cause) {
    const [, words = messageOf(cause)] =
      (isKernelError(cause) && getSystemErrorMap().get(-cause.errno)) || [];
    const reason = isKernelError(cause, "ENODEV")
      ? `the kernel does not support filesystem type ${type}`
      : words;
    throw new WeftError(
      "VOLUME_UNAVAILABLE",
      `cannot mount ${privateText(device)} as volume ${Name}: ${reason}`,
      {
        cause,
      },
    );
  }
}

/** Resolves an NFS or CIFS server name into the `addr` option, since the kernel doesn't do DNS. */
async function withServerAddress(
  type: string,
  device: string,
  words: readonly string[],
): Promise<readonly string[]> {
  if (!/^(nfs4?|cifs|smb3)$/.test(type)) return words;
  const given = words.find((option) => option.startsWith("addr="));
  const server = given?.slice("addr=".length) ?? /^(?:\/\/)?(\[.*\]|[^:/]+)/.exec(device)?.[1];
  if (server === undefined) return words;
  const { address } = await lookup(server.replace(/^\[(.*)\]$/, "$1"));
  return [...words.filter((option) => option !== given), `addr=${address}`];
}
