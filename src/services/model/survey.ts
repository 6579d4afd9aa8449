// What the nodes reported about storage and images, just before a request changes services.

import type { Mount } from "../../api/index.ts";
import type { NodeResponse } from "../../cluster/index.ts";
import type { Id } from "../../core/index.ts";
import { fillForSlot } from "./placeholders.ts";
import type { ImageConfig, SurveyItem } from "./protocol.ts";
import type { ServiceRecord } from "./records.ts";
import { isPerTask, mayPersistWrites, type VolumeClaims } from "./storage.ts";

export interface Survey {
  readonly claims: VolumeClaims;
  readonly responses: readonly NodeResponse<SurveyItem>[];
}

/** A volume or host directory that a service may write to. */
export interface WrittenStorage {
  readonly mount: Mount;
  /** The mount's source for one slot. Node placeholders are kept. */
  readonly name: string;
  /** The same as `name`, except that a volume that stands for a host directory has that directory's path. */
  readonly source: string;
}

/** Lists the storage of all of a service's slots. Only a survey can tell host directories from files. */
export function writtenStorage(service: Pick<ServiceRecord, "id" | "spec">): readonly WrittenStorage[] {
  const { Container, Replicas } = service.spec;
  return Container.Command.Mounts.filter((mount) => mayPersistWrites(mount) && !isPerTask(mount)).flatMap(
    (mount) => {
      const { device, o = "" } = mount.Volume?.Options ?? {};
      const source = (/\br?bind\b/.test(o) && device) || mount.Source;
      const slots = mount.Source.includes(".Task.Slot") ? Math.max(Replicas, 1) : 1;
      return Array.from({ length: slots }, (_, at) => ({
        mount,
        name: fillForSlot(mount.Source, service, at + 1),
        source: fillForSlot(source, service, at + 1),
      }));
    },
  );
}

/** Returns the nodes' reports about a volume name or host path. */
export function copiesOf({ responses }: Pick<Survey, "responses">, source: string) {
  return responses.flatMap(({ node, hostname, items }) =>
    items.flatMap((item) =>
      item.Kind === "storage" && item.Source === source ? { ...item, node, hostname } : [],
    ),
  );
}

export function hasResponded({ responses }: Survey, node: Id): boolean {
  return responses.some((one) => one.node === node && one.failure === undefined);
}

/** Whether a node has files in a volume or directory, or did not say. */
export function mayHaveData(survey: Survey, node: Id, source: string): boolean {
  return (
    !hasResponded(survey, node) ||
    copiesOf(survey, source).some((copy) => copy.node === node && copy.Content === "data")
  );
}

/** Returns the defaults of the first of `images` that any node has. */
export function imageIn(
  { responses }: Survey,
  ...images: readonly (string | undefined)[]
): ImageConfig | undefined {
  const found = responses.flatMap(({ items }) => items.filter((item) => item.Kind === "image"));
  const [first, ...others] = images.flatMap((image) => found.filter(({ Name }) => Name === image));
  // One node's word must not be enough to hide a VOLUME.
  const reports = others.filter(({ Name }) => Name === first?.Name);
  return first && { ...first, Volumes: [...new Set([first, ...reports].flatMap(({ Volumes }) => Volumes))] };
}
