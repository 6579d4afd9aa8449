/** The first mode is the default. */
export const serviceModes = ["replicated", "global", "replicated-job", "global-job"] as const;

interface HasMode {
  readonly Mode?: (typeof serviceModes)[number] | undefined;
}

/** Whether a service's tasks run to completion instead of being kept running. */
export function isJob({ Mode }: HasMode): boolean {
  return Mode === "replicated-job" || Mode === "global-job";
}

/** Whether a service has one task per node instead of a replica count. */
export function isGlobal({ Mode }: HasMode): boolean {
  return Mode === "global" || Mode === "global-job";
}
