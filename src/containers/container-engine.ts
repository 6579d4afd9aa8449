import { basename } from "node:path";
import { type ContainerCreate, type ContainerSummary, containerLabel } from "../api/index.ts";

/** Whether Podman owns a network namespace. Other CNI runtimes use different naming schemes. */
export function isPodmanNetns(netns: string): boolean {
  return basename(netns).startsWith("netns-");
}

/** Infers which engine runs a container. Returns undefined for weft's built-in runtime. */
export function engineOf(
  { Labels, Netns }: Pick<ContainerCreate, "Labels" | "Netns">,
  hasHandover: boolean,
): ContainerSummary["Engine"] {
  if (Netns === "" || Labels[containerLabel] === undefined) return undefined;
  if (hasHandover) return "docker";
  return isPodmanNetns(Netns) ? "podman" : "cni";
}
