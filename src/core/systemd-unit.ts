import { existsSync } from "node:fs";
import { defaultDirs, socketPath } from "./dirs.ts";

/** Directories where administrators and packages install unit files (systemd.unit(5)). */
const unitDirs = ["/etc/systemd/system", "/usr/local/lib/systemd/system", "/usr/lib/systemd/system"];

/** The command that starts the daemon and enables it at boot. */
export const enableUnitCommand = "systemctl enable --now weft";

/** Replaces {@link howToStart} on macOS and Windows, where weft is only a client. */
export const remoteHostAdvice =
  "To manage a remote host, run `weft context create NAME --host ssh://USER@HOST`, then `weft context use NAME`";

/** Whether the host runs systemd and has a unit for the daemon at `socket`. Tests stub `exists`. */
export function hasSystemdUnit(socket: string, exists: (path: string) => boolean = existsSync): boolean {
  return (
    socket === socketPath(defaultDirs.run) &&
    exists("/run/systemd/system") && // as in sd_booted(3)
    unitDirs.some((dir) => exists(`${dir}/weft.service`))
  );
}

/**
 * Suggests how to start the daemon. Prefers the systemd unit, because a daemon started by `weft up` would
 * conflict with it and not survive a reboot.
 */
export function howToStart(socket: string, exists: (path: string) => boolean = existsSync): string {
  return `start it with \`${hasSystemdUnit(socket, exists) ? enableUnitCommand : "weft up"}\``;
}
