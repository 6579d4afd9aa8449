import { nodeTable, uniqueNameOf } from "../../cluster/index.ts";
import { groupBy } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import type { ServiceRecord } from "../model/records.ts";
import {
  anonymousTargets,
  isPath,
  isStorage,
  keepsVolumes,
  projectOf,
  slotsOf,
  storageUses,
} from "../storage/mounts.ts";
import { anonymousCopies, pinsOf, possibleNodes, type StorageView, viewOf } from "../storage/pins.ts";
import { backingOf, imageIn, mayHaveData, type Survey } from "../storage/survey.ts";

/** Something that ties a service to a node. */
interface Pin {
  readonly kind: keyof typeof toUnpin;
  readonly name: string;
  /** Such as `existing`. */
  readonly state?: string;
}

const toUnpin = {
  volume: "label a volume weft.disposable=true",
  directory: "set x-weft-failover: auto",
  "project directory": "use named volumes or :ro in place of relative mounts",
  "anonymous volume": "mount a tmpfs in place of an anonymous volume",
};

/**
 * Says where a stateful service runs, what ties it there and which edit would free it. Returns undefined if nothing
 * does, or if the same was true of `previous`.
 */
export function newPlacement(
  reader: StoreReader,
  service: ServiceRecord,
  previous: ServiceRecord | undefined,
  survey: Survey,
): string | undefined {
  if (service.version === previous?.version) return undefined;
  const view = viewOf(reader);
  const [now, before] = [service, previous].map((one) => one && describePlacement(reader, view, one, survey));
  return now === "" || now === before ? undefined : now;
}

function describePlacement(
  reader: StoreReader,
  view: StorageView,
  service: ServiceRecord,
  survey: Survey,
): string {
  const pins = slotsOf(service).flatMap((slot) => {
    const own = pinsOfSlot(view, service, slot, survey);
    // Name a node only if the scheduler has no choice.
    const [first, second] =
      own.length === 0 ? [] : possibleNodes(view, nodeTable.list(reader), service, slot);
    if (first === undefined) return []; // the scheduler reports why
    const where = second ? "on any eligible node, then pinned by" : `on ${uniqueNameOf(first)}, pinned by`;
    return own.map((pin) => ({ where, pin }));
  });
  if (pins.length === 0) return "";
  const places = Array.from(
    groupBy(pins, ({ where }) => where),
    ([where, same]) => `${where} ${listPins(same.map(({ pin }) => pin))}`,
  );
  const edits = new Set(pins.map(({ pin }) => toUnpin[pin.kind]));
  return `${places.join("; ")}. If the files are disposable, ${[...edits].join(" and ")}`;
}

/** Names each state once, as in `volumes a, b (new and empty) and volume c (existing)`. */
function listPins(pins: readonly Pin[]): string {
  const groups = groupBy(pins, ({ kind, state }) => `${kind} ${state}`);
  return Array.from(groups.values(), (same) => {
    const names = [...new Set(same.map(({ name }) => name))];
    const suffix = same[0]?.state === undefined ? "" : ` (${same[0].state})`;
    const kind = names.length > 1 ? `${same[0]?.kind.replace(/y$/, "ie")}s` : same[0]?.kind;
    return `${kind} ${names.join(", ")}${suffix}`;
  }).join(" and ");
}

function pinsOfSlot(view: StorageView, service: ServiceRecord, slot: number, survey: Survey): readonly Pin[] {
  const { Container, Failover } = service.spec;
  const { Image, Mounts } = Container.Command;
  const copies = pinsOf(view, service, slot).flatMap((pin) => pin.copies);
  const mounted = storageUses(service, slot).flatMap((use): Pin | [] => {
    const { source, mount } = use;
    const backing = backingOf(view.storage, survey, service, use);
    const own = view.storage.overlapping(source).filter((copy) => copies.includes(copy));
    if (mount.Project || backing === "network" || !isStorage(mount, Failover, backing)) return [];
    if (mount.ReadOnly && own.length === 0) return [];
    const exists = own.some(({ node }) => mayHaveData(survey, node.id, source));
    return {
      kind: isPath(source) ? "directory" : "volume",
      name: source,
      state: exists ? "existing" : "new and empty",
    };
  });

  const project = projectOf(service.spec);
  const declared = Image === undefined ? [] : imageIn(survey, Image)?.Volumes;
  const written = anonymousCopies(view, service, slot).flatMap(({ users }) =>
    users.map(({ target }) => target),
  );
  const targets = keepsVolumes(service.spec) ? anonymousTargets(Mounts, declared ?? written) : [];
  return [
    ...(project === undefined ? [] : [{ kind: "project directory", name: project.Dir } as const]),
    ...mounted,
    ...targets.map(
      (name): Pin => ({
        kind: "anonymous volume",
        name,
        state: written.includes(name) ? "existing" : "once it holds a file",
      }),
    ),
  ];
}
