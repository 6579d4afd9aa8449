import { basename } from "node:path";
import { type ContainerCreate, type ContainerSummary, containerLabel } from "../api/index.ts";

/** Whether Podman owns a network namespace. Other CNI runtimes use different naming schemes. */
export function isPodmanNetns(netns: string): boolean {
  return basename(netns).startsWith("netns-");
}

/** Whether another engine runs a container, and weft only provides its networks. */
export function isEngineOwned({ Labels, Netns }: Pick<ContainerCreate, "Labels" | "Netns">): boolean {
  return Netns !== "" && Labels[containerLabel] !== undefined;
}

/** Infers which engine runs a container. Returns undefined for weft's built-in runtime. */
export function engineOf(
  config: Pick<ContainerCreate, "Labels" | "Netns">,
  hasHandover: boolean,
): ContainerSummary["Engine"] {
  if (!isEngineOwned(config)) return undefined;
  if (hasHandover) return "docker";
  return isPodmanNetns(config.Netns) ? "podman" : "cni";
}
