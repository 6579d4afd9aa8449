import { existsSync } from "node:fs";
import type { Attach } from "../api/index.ts";
import { configuredIps, isPodmanNetns } from "../containers/index.ts";
import { findBinary, WeftError } from "../core/index.ts";
import type { EngineMetadata } from "./attachments.ts";
import { EngineApi } from "./engine-api.ts";
import { findContainer } from "./engine-containers.ts";
import { imageLabelsOf } from "./image-labels.ts";
import { podmanVersion } from "./podman-version.ts";

/** Default socket of a rootful `podman system service` (podman-system-service(1)). */
export const podmanSocket = "/run/podman/podman.sock";

/** Returns the installed Podman version. `root` is the host filesystem root. Throws ENGINE. */
export async function findPodmanVersion(socket: string, root: string): Promise<string> {
  // The socket may be stale, left behind by a manually started `podman system service`.
  const fromApi = existsSync(socket) ? await new EngineApi(socket, "Podman").version().catch(() => "") : ""; // fall back to the binary
  if (fromApi !== "") return fromApi;
  const binary = findBinary("podman");
  if (binary === undefined)
    throw new WeftError("ENGINE", "Podman is not installed or is not in the weft daemon's PATH");
  const version = await podmanVersion(binary, root);
  if (version !== "") return version;
  throw new WeftError(
    "ENGINE",
    `cannot determine the version of ${binary}. Run systemctl enable --now podman.socket and try again`,
  );
}

/**
 * Fetches a container's labels, DNS servers and extra hosts. Podman doesn't pass them to plugins, and its API
 * responds only after the container has started. Returns undefined if the API is disabled or the container is
 * gone. Throws ENGINE.
 */
export async function describePodmanContainer(
  socket: string,
  { Container, Netns, Dns }: Pick<Attach, "Container" | "Netns" | "Dns">,
) {
  if (!isPodmanNetns(Netns) || !existsSync(socket)) return undefined;
  const api = new EngineApi(socket, "Podman");
  const inspected = await findContainer(api, Container, ["Image", "Config", "HostConfig", "NetworkSettings"]);
  if (inspected === undefined) return undefined;
  const labels = inspected.Config.Labels;
  const dns = inspected.HostConfig?.Dns ?? [];
  return {
    image: inspected.Config.Image,
    labels,
    imageLabels: await imageLabelsOf(api, inspected.Image, labels),
    networks: Object.keys(inspected.NetworkSettings?.Networks ?? {}),
    configuredHosts: configuredIps(inspected.HostConfig ?? {}),
    ...(Dns.length === 0 && dns.length > 0 && { dns }),
  } satisfies EngineMetadata;
}
