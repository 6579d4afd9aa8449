import { resolve } from "node:path";
import { type CommandConfig, Mount } from "../api/index.ts";
import { compact, hostArchitecture, WeftError } from "../core/index.ts";
import type { ContainerConfig } from "./container-record.ts";
import type { ImageRecord } from "./images/index.ts";

/**
 * Fills in a request's unset fields from the image, following Docker's rules
 * (docs.docker.com/engine/containers/run, "Overriding image defaults"). Throws INVALID_COMMAND if neither
 * specifies a command.
 */
export function withImage(request: ContainerConfig, { config: image }: ImageRecord): ContainerConfig {
  const { Command, NetworkMode } = request;
  if (Command === undefined) return request;
  const { Entrypoint, Args } = effectiveCommand(Command, image);
  if (Entrypoint.length + Args.length === 0)
    throw new WeftError(
      "INVALID_COMMAND",
      `image ${Command.Image} has no default command. Specify one after the image name`,
    );
  const variables = new Map([...image.Env, ...Command.Env].map((entry) => [entry.split("=")[0], entry]));
  const mounted = Command.Mounts.map(({ Target }) => resolve("/", Target));
  const volumes = image.Volumes.filter((path) => !mounted.includes(path));
  const Health =
    image.Health === undefined ? request.Health : { ...image.Health, ...compact(request.Health ?? {}) };
  return {
    ...request,
    // weft.* labels identify a container's task and stack, so an image must not be able to set them.
    Labels: {
      ...Object.fromEntries(Object.entries(image.Labels).filter(([key]) => !key.startsWith("weft."))),
      ...request.Labels,
    },
    ExposedPorts: [...new Set([...(NetworkMode === "" ? image.ExposedPorts : []), ...request.ExposedPorts])],
    ...compact({ Health, StopSignal: request.StopSignal ?? (image.StopSignal || undefined) }),
    Command: {
      ...Command,
      Entrypoint,
      Args,
      Env: [...variables.values()],
      User: Command.User || image.User,
      WorkingDir: Command.WorkingDir || image.WorkingDir,
      Mounts: [...Command.Mounts, ...volumes.map((Target) => Mount.parse({ Type: "volume", Target }))],
    },
  };
}

export type ImageCommand = Pick<ImageRecord["config"], "Entrypoint" | "Cmd">;

/** Returns the entrypoint and arguments that a container runs, given its image's defaults. */
export function effectiveCommand(
  { Entrypoint, Args }: Pick<CommandConfig, "Entrypoint" | "Args">,
  image: ImageCommand,
) {
  // Overriding the entrypoint discards the image's CMD, which holds arguments for the original one.
  const hasOwnArgs = Args.length > 0 || Entrypoint !== undefined;
  return { Entrypoint: Entrypoint ?? image.Entrypoint, Args: hasOwnArgs ? Args : image.Cmd };
}

/** Warns if the image is for another CPU architecture. It can still run under emulation. */
export function imageWarnings({ architecture }: ImageRecord): readonly string[] {
  if (architecture === hostArchitecture || architecture === "") return [];
  return [
    `the image architecture (${architecture}) does not match the host (${hostArchitecture}), so it requires an emulator to run`,
  ];
}
