import { basename } from "node:path";
import { type ContainerCreate, type ContainerSummary, containerLabel } from "../api/index.ts";

/** Whether a network namespace is one of Podman's. Other engines with CNI name theirs otherwise. */
export function isPodmans(netns: string): boolean {
  return basename(netns).startsWith("netns-");
}

/** Returns the engine that runs a container, or undefined for weft's own. Only Docker has its links handed over. */
export function engineOf(
  { Labels, Netns }: Pick<ContainerCreate, "Labels" | "Netns">,
  hasHandover: boolean,
): ContainerSummary["Engine"] {
  if (Netns === "" || Labels[containerLabel] === undefined) return undefined;
  if (hasHandover) return "docker";
  return isPodmans(Netns) ? "podman" : "cni";
}
