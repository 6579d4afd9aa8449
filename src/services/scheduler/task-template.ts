import { createHash } from "node:crypto";
import { HealthCheck, isJob, type ServiceSpec } from "../../api/index.ts";
import type { ClusterNetwork } from "../../cluster/index.ts";
import { canonicalJson, type Id } from "../../core/index.ts";
import { referencedLabels } from "../model/placeholders.ts";
import { type ServiceRecord, shortServiceId, type TaskTemplate } from "../model/records.ts";
import { SecretFile } from "../secrets/index.ts";

/** Returns the fields of a service spec that require replacing tasks when they change. */
export function taskSettings({
  Mode,
  Container,
  Ports,
  Secrets,
  Configs,
  Health,
  Reservations,
  Constraints,
}: ServiceSpec) {
  const secrets = [...Secrets, ...Configs].map(({ Id, Target, Uid, Gid, Mode, Bundle }) =>
    SecretFile.parse({
      secret: Id,
      target: Target,
      uid: Uid,
      gid: Gid,
      mode: Mode,
      ...(Bundle && { isBundle: true }),
    }),
  );
  // Jobs often inherit the health check of a server that they never start. Only their exit code counts.
  const health = isJob({ Mode }) ? HealthCheck.parse({ Args: [] }) : Health;
  return {
    container: { ...Container, Networks: Container.Networks.map(({ Aliases: _, ...endpoint }) => endpoint) },
    ports: Ports.filter(({ Mode }) => Mode === "host"),
    constraints: Constraints,
    ...(secrets.length > 0 && { secrets }),
    ...(Reservations.Memory + Reservations.NanoCpus > 0 && { reserved: Reservations }),
    ...(health && { health }),
  };
}

/** Builds the template for a service's new tasks. `networks` must include all of its networks. */
export function templateOf(
  { id, spec }: Pick<ServiceRecord, "id" | "spec">,
  networks: readonly ClusterNetwork[],
): TaskTemplate {
  const isUsed = ({ name }: ClusterNetwork) =>
    spec.Container.Networks.some(({ Network }) => Network === name);
  const content = {
    ...taskSettings(spec),
    service: id,
    networks: networks
      .filter(isUsed)
      .map((network) => network.id)
      .sort(),
    labels: referencedLabels(spec),
  };
  const digest = createHash("sha256").update(canonicalJson(content)).digest("hex");
  return { id: `${shortServiceId(id)}${digest.slice(0, 32)}` as Id, ...content }; // 64 hexadecimal digits
}
