import { z } from "zod";
import { configuredIps } from "../../containers/index.ts";
import { parseAddress } from "../../core/index.ts";
import { isName } from "../../network/cnm/index.ts";
import { type PortBinding, parseExposedRange } from "../../network/ports/index.ts";
import type { Attachments } from "../attachments.ts";
import type { EngineApi } from "../engine-api.ts";
import { imageLabelsOf, LabeledConfig } from "../image-labels.ts";
import { containerOf } from "./docker-endpoints.ts";

const Names = z.array(z.string()).nullish();
const Inspected = z.object({
  Name: z.string(),
  Image: z.string().default(""),
  Config: LabeledConfig,
  HostConfig: z.object({ Dns: Names, ExtraHosts: Names }).optional(),
  NetworkSettings: z.object({
    SandboxKey: z.string(),
    Ports: z
      .record(z.string(), z.array(z.object({ HostIp: z.string(), HostPort: z.string() })).nullish())
      .nullish(),
    // Since Docker 25, the hostname and short ID appear only in `DNSNames`.
    Networks: z.record(z.string(), z.object({ Aliases: Names, DNSNames: Names })).nullish(),
  }),
});

/**
 * Copies a running container's name, labels, aliases, DNS servers and extra hosts from the Docker API to its
 * sandbox, because Docker doesn't pass them to plugins. Does nothing if the container has exited. Throws
 * ENGINE.
 */
export async function describeContainer(api: EngineApi, attachments: Attachments, id: string): Promise<void> {
  const inspected = await api.find(`/containers/${id}/json`, Inspected);
  if (inspected === undefined) return;
  const { SandboxKey, Networks, Ports } = inspected.NetworkSettings;
  if (!attachments.has(containerOf(SandboxKey))) return;
  const labels = inspected.Config.Labels ?? {};
  const name = inspected.Name.slice(1); // strip the leading "/"
  // Docker accepts any string as an alias. Skip invalid names; Docker's own resolver still serves them.
  const aliases = Object.entries(Networks ?? {}).map(([network, { Aliases, DNSNames }]) => [
    network,
    [...new Set([name, ...(Aliases ?? []), ...(DNSNames ?? [])])].filter(isName),
  ]);
  await attachments.describe(containerOf(SandboxKey), {
    ...(isName(name) && { name }),
    image: inspected.Config.Image,
    labels,
    imageLabels: await imageLabelsOf(api, inspected.Image, labels),
    networks: Object.keys(Networks ?? {}),
    engineBindings: bindingsOf(Ports),
    configuredHosts: configuredIps(inspected.HostConfig ?? {}),
    aliases: Object.fromEntries(aliases),
  });
}

function bindingsOf(ports: z.infer<typeof Inspected>["NetworkSettings"]["Ports"]): readonly PortBinding[] {
  return Object.entries(ports ?? {}).flatMap(([exposed, published]) =>
    (published ?? []).map(({ HostIp, HostPort }) => {
      const { protocol, first: port } = parseExposedRange(exposed);
      return { protocol, port, hostAddress: parseAddress(HostIp || "0.0.0.0"), hostPort: Number(HostPort) };
    }),
  );
}
