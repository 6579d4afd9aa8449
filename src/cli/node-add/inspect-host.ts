import { installerCommand } from "./installer.ts";
import type { RootShell } from "./root-shell.ts";

/** Packages are uploaded to the destination filesystem, because /tmp may be small. */
export const stagingPrefix = "/usr/lib/weft-staging.";

/** Cluster membership as reported by `weft info`. */
export interface HostMembership {
  readonly NodeId?: string | undefined;
  readonly NodeRole?: string | undefined;
}

/** The state of a host before `weft node add` or `weft node upgrade` changes it. */
export interface InspectedHost {
  readonly hostname: string;
  /** Debian architecture name, such as amd64. */
  readonly architecture: string;
  /** The package formats that the host accepts, best first. */
  readonly formats: readonly string[];
  /** Free disk space beyond what the installer needs. May be negative. */
  readonly spareBytes: number;
  /** Undefined unless weft is fully installed. */
  readonly version: string | undefined;
  /** The daemon's version. Undefined unless it is running. */
  readonly runningVersion: string | undefined;
  /** Whether the SSH user needed sudo to become root. */
  readonly usesSudo: boolean;
  /** Empty unless the daemon is running and in a cluster. */
  readonly membership: HostMembership;
}

/**
 * Waits for any running installation, inspects the host, and removes stale uploads. Throws HOST_SETUP if the
 * host is unsuitable, or SSH_FAILED.
 */
export async function inspectHost(shell: RootShell): Promise<InspectedHost> {
  const output = await shell.run(
    "set up weft",
    `${installerCommand(["--inspect"])}\necho "sudo_user=$SUDO_USER"\nrm -rf ${stagingPrefix}*`,
  );
  const found = (key: string) => new RegExp(`^${key}=(.*)$`, "m").exec(output)?.[1] ?? "";
  const inInfo = (field: string) => new RegExp(`"${field}":"(\\w+)"`).exec(found("info"))?.[1];
  return {
    hostname: found("hostname"),
    architecture: found("architecture"),
    formats: found("formats").split(" "),
    spareBytes: Number(found("spare_mb")) * 1024 * 1024,
    version: found("version") || undefined,
    runningVersion: found("running") || undefined,
    usesSudo: found("sudo_user") !== "",
    membership: { NodeId: inInfo("NodeId"), NodeRole: inInfo("NodeRole") },
  };
}
