import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { WeftError } from "../../core/index.ts";
import type { DeviceInit } from "./container-init.ts";

/** A device entry in OCI runtime spec format, plus the container's access permissions. */
export interface FoundDevice {
  readonly path: string;
  readonly type: "c" | "b";
  readonly major: number;
  readonly minor: number;
  readonly fileMode: number;
  readonly uid: number;
  readonly gid: number;
  readonly access: string;
}

/** Finds a host device, or all devices in a directory like /dev/dri. Throws INVALID_OPTION if none. */
export function findDevices({ source, target, access }: DeviceInit): readonly FoundDevice[] {
  const isDir = statSync(source, { throwIfNoEntry: false })?.isDirectory() === true;
  const names = isDir ? readdirSync(source, { recursive: true, encoding: "utf8" }) : [""];
  const devices = names.flatMap((name): FoundDevice[] => {
    const found = statSync(join(source, name), { throwIfNoEntry: false, bigint: true });
    if (found === undefined || !(found.isCharacterDevice() || found.isBlockDevice())) return [];
    const { rdev, mode, uid, gid } = found;
    return [
      {
        path: join(target, name),
        type: found.isBlockDevice() ? "b" : "c",
        // See makedev(3) for the layout of dev_t.
        major: Number((rdev >> 8n) & 0xfffn),
        minor: Number((rdev & 0xffn) | ((rdev >> 12n) & 0xfff00n)),
        fileMode: Number(mode & 0o777n),
        uid: Number(uid),
        gid: Number(gid),
        access,
      },
    ];
  });
  if (devices.length > 0) return devices;
  throw new WeftError("INVALID_OPTION", `device ${source} not found on this host`);
}
