import { z } from "zod";
import { composeProjectLabel, composeServiceLabel, serviceLabel, taskLabel } from "../core/index.ts";
import type { EngineApi } from "./engine-api.ts";
import { OptionalMap } from "./engine-containers.ts";

const InspectedImage = z.object({ Config: z.object({ Labels: OptionalMap }).nullish() });

/**
 * Groups of labels that Compose or weft always sets together. An image cannot predict the first label of a
 * group. If that label was set on the container, the rest are trusted even if the image has the same values.
 * This is needed because Compose also labels the images it builds.
 */
const setTogether = [
  ["com.docker.compose.config-hash", composeProjectLabel, composeServiceLabel],
  [taskLabel, serviceLabel],
] as const;

/**
 * Returns the label keys that a container may have inherited from its image. Engines don't distinguish these
 * from labels set on the container. Throws ENGINE.
 */
export async function imageLabelsOf(
  api: Pick<EngineApi, "find">,
  image: string,
  labels: Readonly<Record<string, string>>,
): Promise<readonly string[]> {
  if (image === "" || Object.keys(labels).length === 0) return [];
  const inspected = await api.find(`/images/${image}/json`, InspectedImage);
  if (inspected === undefined) return Object.keys(labels); // image was force-removed
  const isExplicit = (key: string) =>
    labels[key] !== undefined && labels[key] !== inspected.Config?.Labels[key];
  const trusted: readonly string[] = setTogether.filter(([first]) => isExplicit(first)).flat();
  return Object.keys(labels).filter((key) => !isExplicit(key) && !trusted.includes(key));
}
