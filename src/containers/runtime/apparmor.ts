// AppArmor is a second line of defense against runtime bugs. It keeps a container from mounting file systems,
// changing kernel settings, and tracing or signaling the host's processes.

import { execFile } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { promisify } from "node:util";
import { findExecutable, messageOf, WeftError } from "../../core/index.ts";
import type { ContainerInit } from "./container-init.ts";

const profileName = "weft-default";
const loadedProfiles = "/sys/kernel/security/apparmor/profiles";
const loadTimeoutMs = 60_000;

/** Returns the default profile in the syntax of apparmor.d(5). */
function profileText(): string {
  // AppArmor cannot make an exception to a deny rule, so these patterns match all of /sys except the cgroups.
  const cgroups = "fs/cgroup";
  const restOfSys = Array.from(cgroups, (letter, at) => `${cgroups.slice(0, at)}[^${letter}]**`);
  return `${existsSync("/etc/apparmor.d/abi/3.0") ? "abi <abi/3.0>," : ""}
profile ${profileName} flags=(attach_disconnected,mediate_deleted) {
  capability, file, network, umount,
  signal (receive),
  signal (send) peer=${profileName},
  ptrace peer=${profileName},
  deny mount,
  deny network alg,
  deny network vsock,
  deny /proc/[^0-9]** wl,
  deny /proc/{kcore,sysrq-trigger} rk,
  deny /sys/{${restOfSys.join(",")}} wlk,
  deny /sys/{firmware,kernel/security,devices/virtual/powercap}/** r,
}
`;
}

/** Whether this host enforces AppArmor, and if so, where its profile compiler is. */
export function appArmorState(): { readonly isEnabled: boolean; readonly parser: string | undefined } {
  // As with Docker, a daemon inside a system container leaves AppArmor to the real host.
  const isEnabled = existsSync(loadedProfiles) && !existsSync("/run/systemd/container");
  return {
    isEnabled,
    parser: isEnabled ? findExecutable("apparmor_parser", ["/usr/sbin", "/sbin"]) : undefined,
  };
}

/** The profile is reloaded once per process, in case an older version of weft loaded it. */
let isCurrent = false;

/**
 * Returns a container's AppArmor profile, if any, and loads the default one when needed. Throws
 * INVALID_OPTION and LAUNCH.
 */
export async function prepareAppArmor({ appArmor, privileged }: ContainerInit): Promise<string | undefined> {
  const { isEnabled, parser } = appArmorState();
  const name = appArmor ?? (privileged === true || parser === undefined ? "unconfined" : profileName);
  if (name === "unconfined") return undefined;
  const isLoaded = isEnabled && `\n${readFileSync(loadedProfiles, "utf8")}`.includes(`\n${name} (`);
  if (name === profileName && parser !== undefined) {
    if (!isLoaded || !isCurrent) await loadProfile(parser);
  } else if (!isLoaded)
    throw new WeftError(
      "INVALID_OPTION",
      `AppArmor profile ${name} is not loaded on this host. Load it with apparmor_parser`,
    );
  return name;
}

async function loadProfile(parser: string): Promise<void> {
  const loading = promisify(execFile)(parser, ["--replace", "--skip-cache"], { timeout: loadTimeoutMs });
  loading.child.stdin?.on("error", () => {}).end(profileText()); // the exit code reports a failure
  try {
    await loading;
    isCurrent = true;
  } catch (cause) {
    throw new WeftError(
      "LAUNCH",
      `cannot load the AppArmor profile: ${messageOf(cause).trim()}. Give the daemon CAP_MAC_ADMIN, or use --security-opt apparmor=unconfined`,
      { cause },
    );
  }
}
