import { existsSync } from "node:fs";
import { defaultFolders, socketPath } from "./folders.ts";

/** Where administrators and packages put units (systemd.unit(5)). */
const unitFolders = ["/etc/systemd/system", "/usr/local/lib/systemd/system", "/usr/lib/systemd/system"];

/** The command that starts the daemon now and at each boot. */
export const enableUnitCommand = "systemctl enable --now weft";

/** Whether systemd runs this host, and has a unit for the daemon at `socket`. Tests replace `exists`. */
export function hasSystemdUnit(socket: string, exists: (path: string) => boolean = existsSync): boolean {
  return (
    socket === socketPath(defaultFolders.run) &&
    exists("/run/systemd/system") && // the test of sd_booted(3)
    unitFolders.some((folder) => exists(`${folder}/weft.service`))
  );
}

/** Says how to start the daemon at `socket`. A daemon of `weft up` would be gone after a boot, and would be in the unit's way. */
export function howToStart(socket: string, exists: (path: string) => boolean = existsSync): string {
  return `start it with \`${hasSystemdUnit(socket, exists) ? enableUnitCommand : "weft up"}\``;
}
