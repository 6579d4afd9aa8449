import type { ContainerRecord } from "./container-record.ts";

/** A container of any engine, running or not, and the storage that it mounts from the host. */
export interface ContainerMounts {
  readonly name: string;
  /** The command that manages it. */
  readonly engine: "weft" | "docker" | "podman";
  readonly isRunning: boolean;
  readonly labels: Readonly<Record<string, string>>;
  readonly mounts: readonly {
    /** The path on the host, also for a volume. */
    readonly source: string;
    /** Unset for a bind mount. */
    readonly volume?: string | undefined;
    readonly target: string;
    readonly isReadOnly: boolean;
  }[];
}

/** Describes a container of the built-in runtime. Omits its volumes, since no Compose project uses them. */
export function runtimeMounts({ name, config, process, restarting }: ContainerRecord): ContainerMounts {
  const mounts = (config.Command?.Mounts ?? [])
    .filter(({ Type }) => Type === "bind")
    .map(({ Source, Target, ReadOnly }) => ({ source: Source, target: Target, isReadOnly: ReadOnly }));
  return { name, engine: "weft", isRunning: Boolean(process ?? restarting), labels: config.Labels, mounts };
}
