// Finds the data that a service's predecessors have left on the nodes, and explains how to import it.
//
// An ignored ./pgdata is missing on a laptop and full on the server, and nothing in the Compose file says so. The
// evidence is a container, running or stopped, or an earlier deploy that mounts a directory at the same target.

import { posix } from "node:path";
import { isGlobal, type Mount, type RelativeMount, type ServiceSpec } from "../../api/index.ts";
import { nodeTable } from "../../cluster/index.ts";
import { shellQuote, type TreeEntry, treeDigest } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { matches } from "../model/constraints.ts";
import type { MountedData } from "../model/protocol.ts";
import { serviceTable } from "../model/records.ts";
import { isStorage, keepsVolumes, slotVolume } from "../storage/mounts.ts";
import { isCurrent, readStorage } from "../storage/record.ts";
import { copiesOf, type Survey } from "../storage/survey.ts";

/** The records, and what the nodes reported about a stack's new mounts. */
export interface MountFacts extends Pick<Survey, "responses"> {
  readonly reader: StoreReader;
  readonly stack: string;
}

interface Predecessor extends MountedData {
  readonly hostname: string;
  /** For an earlier deploy, the service if it still exists. */
  readonly deployed?: ServiceSpec | undefined;
}

/** The files that a client sent for a relative mount. */
export interface Upload {
  readonly entries: readonly TreeEntry[];
  /** Whether any service mounts them without `:ro`. */
  readonly isWritten: boolean;
}

/** What a relative mount would become. The client has `chosen` a mount, or sent an `upload`. */
interface Substitute {
  readonly chosen: Mount | undefined;
  readonly upload: Upload | undefined;
  /** Whether the path's volume exists, because the user has imported the data or chosen to start empty. */
  readonly exists: boolean;
}

/** Explains why a service can't get a new relative mount yet. */
export function whyMountIsUnsafe(
  facts: MountFacts,
  mount: RelativeMount,
  { chosen, upload, exists }: Substitute,
): string | undefined {
  const { Service, Path, Volume, Problem } = mount;
  const { certain, possible } = predecessorsOf(facts, mount);
  if (exists) {
    // A running container of another project is more likely to be unrelated than to be the copy's source.
    const sources = certain.length > 0 ? certain : possible.filter(({ container }) => !container?.isRunning);
    return sources.map((data) => whyOutdated(facts, data, Volume)).find(Boolean);
  }
  // A node's directory is the user's choice if it has files, or if nothing writes to it.
  if (chosen?.Type === "bind" && (chosen.ReadOnly || hasFiles(facts, chosen.Source))) return undefined;
  const wasUploaded = deployedSpec(facts.reader, Service)?.Configs.some(({ Name }) => Name === Volume);
  if (wasUploaded && chosen?.Type === "volume" && Problem === undefined)
    return `./${Path} is missing or empty on this machine, but the last deploy uploaded files from it. Restore them, or replace them with an empty volume: weft volume create ${Volume}`;

  // Other projects and silent nodes only matter if this may be data that the client can't see.
  const mayBeData = upload?.isWritten ?? chosen?.Type === "volume";
  for (const data of certain.length > 0 || !mayBeData ? certain : possible) {
    if (data.digest === undefined) continue;
    const where = `for ./${Path} in ${data.path} on ${data.hostname}`;
    const conflict =
      upload === undefined
        ? `${nameOf(data)} has data ${where}.`
        : whyUploadDiffers(data, upload, `${nameOf(data)} has different content ${where}`);
    if (conflict === undefined) continue;
    return data.isFile
      ? `${conflict} To use that file, copy it to ./${Path}. If the service changes it, mount ${data.path} instead and add the constraint node.hostname==${data.hostname}`
      : `${conflict} ${upload ? howToImport(facts, data, Volume) : choicesFor(facts, data, Volume)}`;
  }
  return mayBeData ? whyUnchecked(facts, Path) : undefined;
}

/** An upload must have all of the node's files. If a service could have changed them, they must be the same, too. */
function whyUploadDiffers(
  data: Predecessor,
  { entries, isWritten }: Upload,
  conflict: string,
): string | undefined {
  const paths = new Set(entries.map(({ Path }) => Path));
  const missing = data.files.find((path) => !paths.has(path));
  if (!data.isFile && (missing !== undefined || data.digest === ""))
    return `${conflict}, with files that your copy lacks${missing ? `, such as ${missing}` : ""}. To upload your copy, add them to it or remove them there.`;
  if (!isWritten || data.digest === treeDigest(entries)) return undefined;
  return `${conflict}. To upload your copy anyway, add :ro to its mounts.`;
}

/**
 * Explains why a new service can't replace the containers of the Compose project that has the stack's name, for
 * each target other than those of `checked`. The service must start with the same data.
 */
export function whyServiceIsUnsafe(
  facts: MountFacts,
  spec: ServiceSpec,
  checked: readonly RelativeMount[],
): readonly string[] {
  return containersOf(facts, spec.Name).flatMap((data, _, all) => {
    const { target = "", volume, isReadOnly } = data.container ?? {};
    const isCovered =
      [...checked, ...spec.Configs].some(({ Target }) => isSamePath(Target, target)) ||
      all.some(({ path, container }) => !container?.isReadOnly && data.path.startsWith(`${path}/`));
    if (isCovered || data.isFile || data.digest === undefined) return [];
    const conflict = `${nameOf(data)} has data for ${target} in ${data.path} on ${data.hostname}`;
    const mount = mountAt(spec, target);
    if (isReadOnly && mount?.Type !== "bind") return [];
    // A volume here is an image's VOLUME. Compose keeps it for the next container, but a task has its own.
    if (mount === undefined) {
      const remedy = volume ? "mount a named volume at" : "add the server's override file, or a mount for";
      return `${conflict}. To keep it, ${remedy} ${target} and deploy again. To start without it, use --abandon-data`;
    }

    const { Type, Volume } = mount;
    const isKept = Type === "volume" && keepsVolumes(spec) && !isGlobal(spec);
    const Source = mount.Source || (isKept ? slotVolume(spec.Name, 1, target) : "");
    if (Source === "" || Source.includes("{{") || Volume?.Options.device !== undefined) return [];
    if (Type === "bind") {
      const reason = whyOutOfReach(facts, spec, data, mount);
      return reason === undefined ? [] : `${conflict}, but ${reason}`;
    }
    if (Source === volume || isMounted(facts.reader, Source)) return [];
    if (copiesOf(facts, Source).length > 0 || isBound(facts.reader, Source))
      return whyOutdated(facts, data, Source) ?? [];
    return `${conflict}. ${choicesFor(facts, data, Source)}`;
  });
}

/** Explains how a service could start on a node whose host directory has no files. */
function whyOutOfReach(
  facts: MountFacts,
  spec: ServiceSpec,
  data: Predecessor,
  mount: Mount,
): string | undefined {
  const holders = copiesOf(facts, mount.Source).flatMap(({ IsEmpty, hostname }) => (IsEmpty ? [] : hostname));
  const other = nodeTable
    .list(facts.reader)
    .filter((node) => node.availability !== "drain" && matches(node, spec.Constraints))
    .find(({ hostname }) => !holders.includes(hostname));
  if (other === undefined || isGlobal(spec)) return undefined;
  if (!holders.includes(data.hostname))
    return `the service mounts ${mount.Source}, which is empty. Mount ${data.path} instead, or copy the files`;
  if (!mount.ReadOnly && isStorage(mount, spec.Failover)) return undefined; // the storage rules send it to its files
  return `the service could start on ${other.hostname}. Add the constraint node.hostname==${data.hostname}`;
}

/** A copy misses whatever is written to its source after the import begins. */
function whyOutdated(facts: MountFacts, data: Predecessor, volume: string): string | undefined {
  const copy = copiesOf(facts, volume).find(({ IsEmpty }) => !IsEmpty);
  if (data.digest === undefined || copy === undefined) return undefined;
  const isInUse = stopCommand(facts, data) !== undefined;
  if (!isInUse && data.changed <= (copy.Created || data.changed)) return undefined;
  const reason = isInUse
    ? `${nameOf(data)} is still using ${data.path}`
    : `${data.path} has changed since the import`;
  const remedy = isBound(facts.reader, volume)
    ? `But an earlier deploy has written to it. To deploy with that copy, use --abandon-data. To discard it, run weft volume rm --release`
    : "Remove the copy with weft volume rm";
  return `${reason}, so the copy in volume ${volume} may be out of date. ${remedy} --node ${copy.hostname} ${volume}. ${howToImport(facts, data, volume)}`;
}

function whyUnchecked({ reader, responses }: MountFacts, path: string): string | undefined {
  const silent = responses.find(
    ({ node, failure }) => failure !== undefined && nodeTable.get(reader, node)?.availability !== "drain",
  );
  if (silent === undefined) return undefined;
  return `cannot check whether node ${silent.hostname} has data for ./${path}. Retry when the node and its engine respond, or skip it with weft node drain ${silent.hostname}`;
}

function choicesFor(facts: MountFacts, data: Predecessor, volume: string): string {
  return `The service would start without it (if you want that, run weft volume create ${volume}). ${howToImport(facts, data, volume)}`;
}

/** Ends with the command, so that it is easy to copy. */
function howToImport(facts: MountFacts, data: Predecessor, volume: string): string {
  const stop = stopCommand(facts, data);
  const copy = `tar -C ${shellQuote(data.path)} -c . | weft volume import ${volume} -`;
  const onNode = `this as root on ${data.hostname}:`;
  if (stop === undefined) return `To keep the data, run ${onNode} ${copy}`;
  // The node may be a worker, which can't stop a service.
  if (data.container === undefined) return `To keep the data, run ${stop}, and then ${onNode} ${copy}`;
  return `To keep the data, run ${onNode} ${stop} && ${copy}`;
}

/** Returns the command that stops whatever is using the data, if anything is. */
function stopCommand(
  facts: MountFacts,
  { container, deployed, hostname, path }: Predecessor,
): string | undefined {
  if (container !== undefined) {
    const running = reported(facts)
      .filter((other) => other.hostname === hostname && other.path === path)
      .flatMap((other) => (other.container?.isRunning ? shellQuote(other.container.name) : []));
    return running.length === 0 ? undefined : `${container.engine} stop ${[...new Set(running)].join(" ")}`;
  }
  if (!deployed?.Container.Command.Mounts.some(({ Source, ReadOnly }) => Source === path && !ReadOnly))
    return undefined;
  if (isGlobal(deployed)) return `weft service rm ${deployed.Name}`;
  return deployed.Replicas > 0 ? `weft service scale ${deployed.Name}=0` : undefined;
}

function nameOf({ container }: Predecessor): string {
  return container === undefined ? "an earlier deploy" : `container ${container.name}`;
}

/** Separates a mount's own predecessors from other containers with the same target. The likeliest come first. */
function predecessorsOf(facts: MountFacts, mount: RelativeMount) {
  const { reader } = facts;
  const first = (isLikely: (data: Predecessor) => boolean) => (a: Predecessor, b: Predecessor) =>
    Number(isLikely(b)) - Number(isLikely(a));
  // Once a deploy has taken over the target, a container's data is an old copy.
  const deployed = deployedSpec(reader, mount.Service);
  const isTakenOver = deployed !== undefined && mountAt(deployed, mount.Target) !== undefined;
  const isThere = ({ container }: Predecessor) =>
    !isTakenOver && container !== undefined && isSamePath(container.target, mount.Target);

  const directories = earlierDirectories(reader, mount);
  const holders = writtenBy(reader, mount.Service).map(({ record }) => record.node.hostname);
  const earlier = reported(facts)
    .filter(({ container, path }) => container === undefined && directories.includes(path))
    .map((data) => ({ ...data, deployed }))
    .sort(first(({ hostname }) => holders.includes(hostname)));
  const possible = reported(facts)
    .filter((data) => isThere(data) && data.container?.volume === undefined)
    .sort(first(({ path }) => posix.basename(path) === posix.basename(mount.Path)));
  return { certain: [...earlier, ...containersOf(facts, mount.Service).filter(isThere)], possible };
}

/** Returns the host directories that earlier deploys of a service mounted at a target. */
export function earlierDirectories(
  reader: StoreReader,
  { Service, Target }: RelativeMount,
): readonly string[] {
  const written = writtenBy(reader, Service).filter(({ user }) => isSamePath(user.target, Target));
  const deployed = deployedSpec(reader, Service);
  const sources = [
    ...written.map(({ record }) => record.source),
    (deployed && mountAt(deployed, Target))?.Source ?? "",
  ];
  return [...new Set(sources)].filter((source) => source.startsWith("/"));
}

function writtenBy(reader: StoreReader, service: string) {
  return readStorage(reader)
    .usedBy(service)
    .filter(({ user }) => !user.isFormer);
}

function reported({ responses }: MountFacts): readonly Predecessor[] {
  return responses.flatMap(({ hostname, items }) =>
    items.flatMap((item) => (item.Kind === "mounted" ? { ...item, hostname } : [])),
  );
}

/** Returns the mounts of the Compose containers that a service replaces. Service names have no dots. */
function containersOf(facts: MountFacts, name: string): readonly Predecessor[] {
  return reported(facts).filter(
    ({ container }) => `${facts.stack}_${container?.service?.replaceAll(".", "-") ?? ""}` === name,
  );
}

function hasFiles(facts: MountFacts, source: string): boolean {
  return copiesOf(facts, source).some(({ IsEmpty }) => !IsEmpty);
}

export function isMounted(reader: StoreReader, volume: string): boolean {
  return serviceTable
    .list(reader)
    .some(({ spec }) => spec.Container.Command.Mounts.some(({ Source }) => Source === volume));
}

/** Whether a service has used a volume. Records outlive the stack. */
export function isBound(reader: StoreReader, volume: string): boolean {
  return readStorage(reader).copiesOf(volume).some(isCurrent);
}

export function deployedSpec(reader: StoreReader, name: string): ServiceSpec | undefined {
  return serviceTable.find(reader, "name", name.toLowerCase())[0]?.spec;
}

export function mountAt({ Container }: ServiceSpec, target: string): Mount | undefined {
  return Container.Command.Mounts.find(({ Target }) => isSamePath(Target, target));
}

function isSamePath(one: string, other: string): boolean {
  return posix.resolve("/", one) === posix.resolve("/", other);
}
