import { basename } from "node:path";
import { type ContainerCreate, type ContainerSummary, containerLabel } from "../api/index.ts";

type EngineFields = Pick<ContainerCreate, "Labels" | "Netns" | "Command">;

/** Whether Podman owns a network namespace. Other CNI runtimes use different naming schemes. */
export function isPodmanNetns(netns: string): boolean {
  return basename(netns).startsWith("netns-");
}

/** Whether another engine runs a container, and weft only provides its networks. */
export function isEngineOwned({ Labels, Netns, Command }: EngineFields): boolean {
  return Command === undefined && Netns !== "" && Labels[containerLabel] !== undefined;
}

/** Infers which engine runs a container. Returns undefined for weft's built-in runtime. */
export function engineOf(config: EngineFields, hasHandover: boolean): ContainerSummary["Engine"] {
  if (!isEngineOwned(config)) return undefined;
  if (hasHandover) return "docker";
  return isPodmanNetns(config.Netns) ? "podman" : "cni";
}
