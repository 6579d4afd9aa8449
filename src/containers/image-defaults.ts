import { resolve } from "node:path";
import { type ContainerCreate, Mount } from "../api/index.ts";
import { compact, hostArchitecture, WeftError } from "../core/index.ts";
import type { ImageRecord } from "../images/index.ts";

/**
 * Returns a request with the image's values for what it leaves out. The rules are Docker's (docs.docker.com/engine/containers/run,
 * "Overriding image defaults"). Throws INVALID_COMMAND if neither has a command.
 */
export function withImage(request: ContainerCreate, { config: image }: ImageRecord): ContainerCreate {
  const { Command, NetworkMode } = request;
  if (Command === undefined) return request;
  const Entrypoint = Command.Entrypoint ?? image.Entrypoint;
  // The image's command was meant as the arguments of the image's own entrypoint.
  const Args = Command.Args.length > 0 || Command.Entrypoint !== undefined ? Command.Args : image.Cmd;
  if (Entrypoint.length + Args.length === 0)
    throw new WeftError("INVALID_COMMAND", `image ${Command.Image} has no command: name one after the image`);
  const variables = new Map([...image.Env, ...Command.Env].map((entry) => [entry.split("=")[0], entry]));
  const mounted = Command.Mounts.map(({ Target }) => resolve("/", Target));
  const volumes = image.Volumes.filter((path) => !mounted.includes(path));
  const Health =
    image.Health === undefined ? request.Health : { ...image.Health, ...compact(request.Health ?? {}) };
  return {
    ...request,
    // weft's own labels say which task and which stack a container belongs to. An image must not claim that.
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

/** Warns of an image for another processor. It still runs if the host has an emulator for such programs. */
export function imageWarnings({ architecture }: ImageRecord): readonly string[] {
  if (architecture === hostArchitecture || architecture === "") return [];
  return [
    `the image is for ${architecture}, but this host is ${hostArchitecture}: it runs only with an emulator`,
  ];
}
