import { z } from "zod";
import { isName } from "../../cnm/index.ts";
import { machinesIn } from "../../containers/index.ts";
import type { Attachments } from "../attachments.ts";
import type { EngineApi } from "../engine-api.ts";
import { containerOf } from "./docker-endpoints.ts";

const Names = z.array(z.string()).nullish();
const Inspected = z.object({
  Name: z.string(),
  Config: z.object({ Labels: z.record(z.string(), z.string()).nullish() }),
  HostConfig: z.object({ Dns: Names, ExtraHosts: Names }).optional(),
  NetworkSettings: z.object({
    SandboxKey: z.string(),
    // Since Docker 25, only `DNSNames` has the host name and the short id.
    Networks: z.record(z.string(), z.object({ Aliases: Names, DNSNames: Names })).nullish(),
  }),
});

/**
 * Gives the sandbox of a running container the name, the labels, the aliases and the machines that the container has in Docker. Docker
 * tells plugins none of them. Does nothing if the container has ended. Throws ENGINE.
 */
export async function describeContainer(api: EngineApi, attachments: Attachments, id: string): Promise<void> {
  const inspected = await api.find(`/containers/${id}/json`, Inspected);
  if (inspected === undefined) return;
  const { SandboxKey, Networks } = inspected.NetworkSettings;
  const name = inspected.Name.slice(1); // it begins with a slash
  // Docker takes any text as an alias. Its own resolver still answers for the odd ones.
  const aliases = Object.entries(Networks ?? {}).map(([network, { Aliases, DNSNames }]) => [
    network,
    [...new Set([name, ...(Aliases ?? []), ...(DNSNames ?? [])])].filter(isName),
  ]);
  await attachments.describe(containerOf(SandboxKey), {
    ...(isName(name) && { name }),
    labels: inspected.Config.Labels ?? {},
    machines: machinesIn(inspected.HostConfig ?? {}),
    aliases: Object.fromEntries(aliases),
  });
}
