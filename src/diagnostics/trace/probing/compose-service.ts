import { WeftError } from "../../../core/index.ts";

interface Candidate {
  readonly hostname: string;
  /** Set if the container belongs to the Compose service in question. */
  readonly project?: string | undefined;
}

/**
 * Returns a container of Compose service `name`, if any. Throws AMBIGUOUS_ID, suggesting each `referenceOf`,
 * if several projects have the service. Projects on different nodes are distinct even if their names match.
 */
export function pickComposeContainer<T extends Candidate>(
  name: string,
  candidates: readonly T[],
  referenceOf: (container: T) => string,
): T | undefined {
  const containers = candidates.filter(({ project }) => project !== undefined);
  const projects = new Map(containers.map((one) => [`${one.project} on ${one.hostname}`, one]));
  if (projects.size <= 1) return containers[0];
  const choices = [...projects].map(([project, one]) => `${referenceOf(one)} (${project})`);
  throw new WeftError(
    "AMBIGUOUS_ID",
    `service ${name} exists in multiple Compose projects. Specify ${choices.join(" or ")}`,
  );
}
