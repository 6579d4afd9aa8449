// The managers' side of relative mounts that come from another machine.
//
// The client chooses an upload, a volume or a directory for each one from what it has itself
// (cli/compose/relative-mounts.ts). Two rules override that choice. Once a path's volume exists, it is used
// wherever the stack is deployed from. And a service never gets a new mount in place of data that is on a node
// (predecessors.ts).

import {
  FileBundle,
  Mount,
  type MountSubstitute,
  type RelativeMount,
  type ServiceSpec,
  type StackSpec,
} from "../../api/index.ts";
import { stackLabel, WeftError } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import type { SurveyRequest } from "../model/protocol.ts";
import { copiesOf } from "../storage/survey.ts";
import {
  deployedSpec,
  earlierDirectories,
  isBound,
  isMounted,
  type MountFacts,
  mountAt,
  type Upload,
  whyMountIsUnsafe,
  whyServiceIsUnsafe,
} from "./predecessors.ts";
import type { StackProblems } from "./stack-problems.ts";

/** The part of a deploy request that these rules read. */
type MountRequest = Pick<StackSpec, "Services" | "Configs" | "RelativeMounts" | "AbandonData">;

export interface ResolvedMounts extends Pick<StackSpec, "Services" | "Configs"> {
  readonly substitutes: readonly MountSubstitute[];
}

/** Extends a deploy's survey to its new mounts and services. */
export function withMountQuestions(
  reader: StoreReader,
  stack: string,
  request: MountRequest,
  survey: SurveyRequest,
): SurveyRequest {
  const added = request.RelativeMounts.filter((mount) => !isDeployed(reader, request, mount));
  const created = request.Services.filter(({ Name }) => deployedSpec(reader, Name) === undefined);
  const mounted = {
    project: stack,
    targets: added.map(({ Target }) => Target),
    paths: added.flatMap((mount) => earlierDirectories(reader, mount)),
  };
  const sources = [
    ...survey.sources,
    ...added.map(({ Volume }) => Volume),
    ...added.flatMap((mount) => chosenMount(request, mount)?.Source ?? []),
    ...created
      .flatMap(({ Container }) => Container.Command.Mounts)
      .flatMap(({ Type, Source }) => (Type !== "tmpfs" && Source !== "" ? Source : [])),
  ];
  if (added.length + created.length === 0) return survey;
  return { ...survey, sources, mounted };
}

/** Decides what each relative mount becomes. Adds VOLUME_CONFLICT for the data that the deploy would leave behind. */
export function resolveMounts(
  facts: MountFacts,
  request: MountRequest,
  problems: StackProblems,
): ResolvedMounts {
  const { reader, stack } = facts;
  const rejected = new Set<string>();
  const substitutes: MountSubstitute[] = [];
  const reject = (service: string, message: string) =>
    problems.add("service", service, new WeftError("VOLUME_CONFLICT", message));

  for (const mount of request.RelativeMounts) {
    const { Service, Target, Path, Volume } = mount;
    const chosen = chosenMount(request, mount);
    const upload = chosen === undefined ? uploadOf(request, mount) : undefined;
    const IsNew = !isDeployed(reader, request, mount);
    // A volume can't stand in for a file, even if the path was missing in an earlier deploy.
    const mayBeVolume = upload?.entries[0]?.Data === undefined;
    const isInUse = mayBeVolume && (isMounted(reader, Volume) || isBound(reader, Volume));
    // A worker could make up a volume, so its word must not replace files that a service already runs with.
    const isSettled = request.RelativeMounts.some(
      (one) => one.Volume === Volume && isDeployed(reader, request, one),
    );
    const exists = isInUse || (mayBeVolume && !isSettled && copiesOf(facts, Volume).length > 0);

    const isChecked = IsNew && !(mayBeVolume && isMounted(reader, Volume)) && !request.AbandonData;
    // A node's data comes first, or the advice would be to import the client's copy over it.
    const problem =
      (isChecked ? whyMountIsUnsafe(facts, mount, { chosen, upload, exists }) : undefined) ??
      (exists ? undefined : mount.Problem);
    if (problem !== undefined && !rejected.has(Volume)) reject(Service, problem); // once for all who share it
    if (problem !== undefined) rejected.add(Volume);

    const isAccepted = !rejected.has(Volume);
    const substitute = {
      Service,
      Target,
      Path,
      IsNew: IsNew && isAccepted,
      IsEmpty: false,
      HidesFiles: false,
    };
    if (exists) substitutes.push({ ...substitute, Volume, HidesFiles: mount.HasFiles });
    else if (chosen?.Type === "volume") substitutes.push({ ...substitute, Volume, IsEmpty: true });
    else if (chosen === undefined && !mount.ReadOnly) substitutes.push(substitute);
  }

  for (const spec of request.Services) {
    if (request.AbandonData || deployedSpec(reader, spec.Name) !== undefined) continue;
    const checked = request.RelativeMounts.filter(({ Service }) => Service === spec.Name);
    for (const problem of whyServiceIsUnsafe(facts, spec, checked)) reject(spec.Name, problem);
  }

  const isVolume = (name: string) => substitutes.some(({ Volume }) => Volume === name);
  const volumes = request.RelativeMounts.filter(({ Volume }) => isVolume(Volume));
  return {
    Services: request.Services.map((spec) => withVolumes(stack, spec, volumes)),
    Configs: request.Configs.filter(({ Name }) => !isVolume(Name)),
    substitutes,
  };
}

/** Returns the files that the client sent for a path. Throws INVALID_OPTION if there are none. */
function uploadOf({ Configs, RelativeMounts }: MountRequest, { Volume, Path }: RelativeMount): Upload {
  const { Data = "" } = Configs.find(({ Name }) => Name === Volume) ?? {};
  const isWritten = RelativeMounts.some((one) => one.Volume === Volume && !one.ReadOnly);
  try {
    return { entries: FileBundle.parse(JSON.parse(Buffer.from(Data, "base64").toString())), isWritten };
  } catch (cause) {
    throw new WeftError("INVALID_OPTION", `config ${Volume} does not contain the files of ./${Path}`, {
      cause,
    });
  }
}

/** Whether a service already has the kind of mount that the client chose, or the path's volume. */
function isDeployed(reader: StoreReader, request: MountRequest, mount: RelativeMount): boolean {
  const previous = deployedSpec(reader, mount.Service);
  if (previous === undefined) return false;
  const [deployed, chosen] = [mountAt(previous, mount.Target), chosenMount(request, mount)];
  if (deployed?.Source === mount.Volume) return true;
  if (chosen === undefined) return previous.Configs.some(({ Name }) => Name === mount.Volume);
  return chosen.Type === "bind" && deployed?.Type === "bind";
}

/** Returns the client's choice, or undefined for an upload. */
function chosenMount({ Services }: MountRequest, { Service, Target }: RelativeMount): Mount | undefined {
  const spec = Services.find(({ Name }) => Name === Service);
  return spec && mountAt(spec, Target);
}

/** Mounts the volumes in place of the client's choices. They always come last, so that any client gets one spec. */
function withVolumes(stack: string, spec: ServiceSpec, all: readonly RelativeMount[]): ServiceSpec {
  const own = all.filter(({ Service }) => Service === spec.Name);
  const stays = ({ Target }: { readonly Target: string }) => !own.some((one) => one.Target === Target);
  const volumes = own.map(({ Volume, Target, ReadOnly }) =>
    Mount.parse({
      Type: "volume",
      Source: Volume,
      Target,
      ReadOnly,
      Volume: { Labels: { [stackLabel]: stack } },
    }),
  );
  const Command = {
    ...spec.Container.Command,
    Mounts: [...spec.Container.Command.Mounts.filter(stays), ...volumes],
  };
  return { ...spec, Configs: spec.Configs.filter(stays), Container: { ...spec.Container, Command } };
}
