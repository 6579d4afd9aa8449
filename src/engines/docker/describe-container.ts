import { configuredIps } from "../../containers/index.ts";
import { parseAddress } from "../../core/index.ts";
import { isName } from "../../network/cnm/index.ts";
import { type PortBinding, parseExposedRange } from "../../network/ports/index.ts";
import type { Attachments } from "../attachments.ts";
import type { EngineApi } from "../engine-api.ts";
import { findContainer, type InspectedContainer } from "../engine-containers.ts";
import { imageLabelsOf } from "../image-labels.ts";
import { containerOf } from "./docker-endpoints.ts";

/**
 * Copies a running container's name, labels, aliases, DNS servers and extra hosts from the Docker API to its
 * sandbox, because Docker doesn't pass them to plugins. Does nothing if the container has exited. Throws
 * ENGINE.
 */
export async function describeContainer(api: EngineApi, attachments: Attachments, id: string): Promise<void> {
  const inspected = await findContainer(api, id, [
    "Name",
    "Image",
    "Config",
    "HostConfig",
    "NetworkSettings",
  ]);
  if (inspected?.NetworkSettings == null) return;
  const { SandboxKey, Networks, Ports } = inspected.NetworkSettings;
  if (!attachments.has(containerOf(SandboxKey))) return;
  const labels = inspected.Config.Labels;
  const name = inspected.Name;
  // Docker accepts any string as an alias. Skip invalid names; Docker's own resolver still serves them.
  const aliases = Object.entries(Networks).map(([network, { Aliases, DNSNames }]) => [
    network,
    [...new Set([name, ...(Aliases ?? []), ...(DNSNames ?? [])])].filter(isName),
  ]);
  await attachments.describe(containerOf(SandboxKey), {
    ...(isName(name) && { name }),
    image: inspected.Config.Image,
    labels,
    imageLabels: await imageLabelsOf(api, inspected.Image, labels),
    networks: Object.keys(Networks),
    engineBindings: bindingsOf(Ports),
    configuredHosts: configuredIps(inspected.HostConfig ?? {}),
    aliases: Object.fromEntries(aliases),
  });
}

function bindingsOf(
  ports: NonNullable<InspectedContainer["NetworkSettings"]>["Ports"],
): readonly PortBinding[] {
  return Object.entries(ports).flatMap(([exposed, published]) =>
    published.map(({ HostIp, HostPort }) => {
      const { protocol, first: port } = parseExposedRange(exposed);
      return { protocol, port, hostAddress: parseAddress(HostIp || "0.0.0.0"), hostPort: Number(HostPort) };
    }),
  );
}
