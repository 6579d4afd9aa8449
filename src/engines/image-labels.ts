import { z } from "zod";
import { serviceLabel, taskLabel } from "../core/index.ts";
import type { EngineApi } from "./engine-api.ts";

/** The part of an engine's description of a container or an image that has the labels. A container's also names its image. */
export const LabelledConfig = z.object({
  Labels: z.record(z.string(), z.string()).nullish(),
  Image: z.string().optional(),
});

const InspectedImage = z.object({ Config: LabelledConfig.nullish() });

/**
 * An image may have the same labels as the container's creator has given: Compose writes its names into the images that it builds.
 * But no image knows the value of the first label in a row, and the creator always sets the others with it.
 */
const setTogether = [
  ["com.docker.compose.config-hash", "com.docker.compose.project", "com.docker.compose.service"],
  [taskLabel, serviceLabel],
] as const;

/** Returns the keys of those of a container's labels that its image may have chosen. Engines do not tell them apart. Throws ENGINE. */
export async function imageLabelsOf(
  api: Pick<EngineApi, "find">,
  image: string,
  labels: Readonly<Record<string, string>>,
): Promise<readonly string[]> {
  if (image === "" || Object.keys(labels).length === 0) return [];
  const inspected = await api.find(`/images/${image}/json`, InspectedImage);
  if (inspected === undefined) return Object.keys(labels); // it was removed by force
  const isGiven = (key: string) =>
    labels[key] !== undefined && labels[key] !== inspected.Config?.Labels?.[key];
  const proven: readonly string[] = setTogether.filter(([first]) => isGiven(first)).flat();
  return Object.keys(labels).filter((key) => !isGiven(key) && !proven.includes(key));
}
