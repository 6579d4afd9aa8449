import { existsSync } from "node:fs";
import { defaultFolders, socketPath } from "./folders.ts";

/** Directories where administrators and packages install unit files (systemd.unit(5)). */
const unitFolders = ["/etc/systemd/system", "/usr/local/lib/systemd/system", "/usr/lib/systemd/system"];

/** The command that starts the daemon and enables it at boot. */
export const enableUnitCommand = "systemctl enable --now weft";

/** Whether the host runs systemd and has a unit for the daemon at `socket`. Tests stub `exists`. */
export function hasSystemdUnit(socket: string, exists: (path: string) => boolean = existsSync): boolean {
  return (
    socket === socketPath(defaultFolders.run) &&
    exists("/run/systemd/system") && // as in sd_booted(3)
    unitFolders.some((folder) => exists(`${folder}/weft.service`))
  );
}

/**
 * Suggests how to start the daemon. Prefers the systemd unit, because a daemon started by `weft up` would
 * conflict with it and not survive a reboot.
 */
export function howToStart(socket: string, exists: (path: string) => boolean = existsSync): string {
  return `start it with \`${hasSystemdUnit(socket, exists) ? enableUnitCommand : "weft up"}\``;
}
