import {
  constants,
  fstatSync,
  ftruncateSync,
  mkdirSync,
  readFileSync,
  readSync,
  rmdirSync,
  rmSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { dirname } from "node:path";
import { ifExists, openDescriptor } from "../../../core/index.ts";
import { keepsValue } from "../compare.ts";
import { asKernelError, isKernelError, KernelError } from "../kernel-error.ts";
import type { FileObject, SysctlObject } from "../objects.ts";

function attempt<T>(call: string, object: string, work: () => T): T {
  try {
    return work();
  } catch (error) {
    throw asKernelError(error, call, object);
  }
}

/**
 * Sysctls that Linux propagates to every interface on write, overwriting per-interface settings. For IPv6
 * this happens even if the value is unchanged (net/ipv6/addrconf.c, addrconf_fixup_forwarding()).
 */
const propagated = /^net\/ipv[46]\/conf\/all\//;

/**
 * Writes a sysctl in the calling thread's namespace. Succeeds on a read-only /proc/sys if the value is
 * already correct. Throws KernelError.
 */
export function writeSysctl(sysctl: SysctlObject): void {
  const { key, value, keepsAbove } = sysctl;
  if (keepsAbove !== undefined && keepsValue(sysctl, readSysctl(key))) return;
  if (propagated.test(key) && readSysctl(key) === value) return;
  try {
    writeFileSync(`/proc/sys/${key}`, value);
  } catch (error) {
    const failure = asKernelError(error, "write", `sysctl ${key}`);
    if (!isKernelError(failure, "EROFS")) throw failure;
    if (readSysctl(key) === value) return;
    const words = `/proc/sys is read-only. Make it writable, or set ${key.replaceAll("/", ".")}=${value} externally`;
    throw new KernelError({ errno: failure.errno, call: "write", object: `sysctl ${key}`, words });
  }
}

/** Reads a sysctl in the calling thread's namespace, or undefined if it's missing. Throws KernelError. */
export function readSysctl(key: string): string | undefined {
  return attempt("read", `sysctl ${key}`, () =>
    ifExists(() => readFileSync(`/proc/sys/${key}`, "utf8")),
  )?.trim();
}

/**
 * Maximum bytes to read from a file that a container can write to, since it may be arbitrarily large. This is
 * enough to detect that the file was modified.
 */
const maxReadBytes = 65_536;

/**
 * Writes a file in place, so that containers that bind-mount it see the new content. Throws KernelError. If a
 * container holds a lease on the file (fcntl(2), F_SETLEASE), fails with EAGAIN rather than blocking for 45
 * seconds.
 */
export function writeFile({ path, content }: FileObject): void {
  const flags = constants.O_WRONLY | constants.O_CREAT | constants.O_NONBLOCK | constants.O_NOFOLLOW;
  attempt("write", path, () => {
    mkdirSync(dirname(path), { recursive: true, mode: 0o755 });
    using file = openDescriptor(path, flags, 0o644);
    const bytes = Buffer.from(content);
    writeSync(file.fd, bytes, 0, bytes.length, 0);
    ftruncateSync(file.fd, bytes.length);
  });
}

/** Returns a file's first 64 KiB, or undefined if it doesn't exist. Throws like {@link writeFile}. */
export function readFile(path: string): string | undefined {
  return attempt("read", path, () => {
    using file = ifExists(() =>
      openDescriptor(path, constants.O_RDONLY | constants.O_NONBLOCK | constants.O_NOFOLLOW),
    );
    if (file === undefined) return undefined;
    const bytes = Buffer.alloc(Math.min(fstatSync(file.fd).size, maxReadBytes));
    return bytes.toString("utf8", 0, readSync(file.fd, bytes, 0, bytes.length, 0));
  });
}

/** Removes a file, then removes its directory if no other files remain. Throws KernelError. */
export function removeFile(path: string): void {
  attempt("unlink", path, () => {
    rmSync(path, { force: true });
    try {
      rmdirSync(dirname(path));
    } catch {
      // The directory is not empty or is already gone.
    }
  });
}
