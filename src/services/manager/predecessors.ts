// Finds the data that a service's predecessors have left on the nodes, and explains how to import it.
//
// An ignored ./pgdata is missing on a laptop and full on the server, and nothing in the Compose file says so. The
// evidence is a container, running or stopped, or an earlier deploy that mounts a directory at the same target.

import { posix } from "node:path";
import { isGlobal, type Mount, type RelativeMount, type ServiceSpec } from "../../api/index.ts";
import { type NodeResponse, nodeTable } from "../../cluster/index.ts";
import { shellQuote } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import type { MountedData } from "../model/protocol.ts";
import { serviceTable } from "../model/records.ts";
import { dataTable } from "../model/storage.ts";
import { copiesOf, type Survey } from "../model/survey.ts";

/** The records, and what the nodes reported about a stack's new mounts. */
export interface MountFacts extends Pick<Survey, "responses"> {
  readonly reader: StoreReader;
  readonly stack: string;
  readonly data: readonly NodeResponse<MountedData>[];
}

interface Predecessor extends MountedData {
  readonly hostname: string;
  /** For an earlier deploy, the service if it still exists. */
  readonly deployed?: ServiceSpec | undefined;
}

/**
 * Explains why a service can't get a new relative mount yet. `chosen` is the client's substitute, or undefined for
 * an upload. If the path's volume `exists`, the user has imported the data or chosen to start empty.
 */
export function whyMountIsUnsafe(
  facts: MountFacts,
  mount: RelativeMount,
  chosen: Mount | undefined,
  exists: boolean,
): string | undefined {
  const { Path, Volume, Digest } = mount;
  const { certain, possible } = predecessorsOf(facts, mount);
  if (exists) return certain.map((data) => whyOutdated(facts, data, Volume)).find(Boolean);
  // A node's directory is the user's choice if it has files, or if nothing writes to it.
  if (chosen?.Type === "bind" && (chosen.ReadOnly || hasFiles(facts, chosen.Source))) return undefined;

  const data = (certain.length > 0 ? certain : possible).find(
    ({ digest }) => ![undefined, Digest].includes(digest),
  );
  if (data === undefined) return chosen?.Type === "bind" ? undefined : whyUnchecked(facts, Path);
  const [what, upload] =
    Digest === undefined
      ? ["data", ""]
      : ["different content", " To upload your copy anyway, add :ro to its mounts."];
  const conflict = `${nameOf(data)} has ${what} for ./${Path} in ${data.path} on ${data.hostname}.${upload}`;
  return data.isFile
    ? `${conflict} To use that file, copy it to ./${Path}. If the service changes it, mount ${data.path} instead and add the constraint node.hostname==${data.hostname}`
    : `${conflict} ${choicesFor(facts, data, Volume)}`;
}

/**
 * Explains why a new service can't replace the containers of the Compose project that has the stack's name, for
 * each target other than those of `checked`. This finds anonymous volumes, and a volume that replaces a directory.
 */
export function whyServiceIsUnsafe(
  facts: MountFacts,
  spec: ServiceSpec,
  checked: readonly RelativeMount[],
  isInUse: (volume: string) => boolean,
): readonly string[] {
  return containersOf(facts, spec.Name).flatMap((data) => {
    const { target = "", volume } = data.container ?? {};
    const isCovered = [...checked, ...spec.Configs].some(({ Target }) => isSamePath(Target, target));
    if (isCovered || data.isFile || data.digest === undefined) return [];
    const conflict = `${nameOf(data)} has data for ${target} in ${data.path} on ${data.hostname}`;
    const mount = mountAt(spec, target);
    // This is an image's VOLUME. Compose keeps it for the next container, but every task gets a new one.
    if (mount === undefined && volume !== undefined)
      return `${conflict}. To keep it, mount a named volume at ${target} and deploy again. To start without it, use --abandon-data`;

    if (mount?.Type !== "volume" || mount.Volume?.Options.device !== undefined) return [];
    const { Source } = mount;
    if (Source === "" || Source === volume || Source.includes("{{") || isInUse(Source)) return [];
    if (copiesOf(facts, Source).length > 0) return whyOutdated(facts, data, Source) ?? [];
    return `${conflict}. ${choicesFor(facts, data, Source)}`;
  });
}

/** A copy that was imported while its source was being written is inconsistent, and misses later writes. */
function whyOutdated(facts: MountFacts, data: Predecessor, volume: string): string | undefined {
  if (data.digest === undefined || stopCommand(facts, data) === undefined || !hasFiles(facts, volume))
    return undefined;
  return `${nameOf(data)} is still using ${data.path}, so the copy in volume ${volume} may be out of date. Remove the copy with weft volume rm --node ${data.hostname} ${volume}. ${howToImport(facts, data, volume)}`;
}

function whyUnchecked({ reader, data, responses }: MountFacts, path: string): string | undefined {
  const silent = [...data, ...responses].find(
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
  const isThere = ({ container }: Predecessor) =>
    container !== undefined && isSamePath(container.target, mount.Target);

  const directories = earlierDirectories(reader, mount);
  const holders = dataTable.list(reader, `${mount.Service}/`).map(({ node }) => node.hostname);
  const earlier = reported(facts)
    .filter(({ container, path }) => container === undefined && directories.includes(path))
    .map((data) => ({ ...data, deployed: deployedSpec(reader, mount.Service) }))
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
  const written = dataTable.list(reader, `${Service}/`).filter(({ target }) => isSamePath(target, Target));
  const deployed = deployedSpec(reader, Service);
  const sources = [
    ...written.map(({ source }) => source),
    (deployed && mountAt(deployed, Target))?.Source ?? "",
  ];
  return [...new Set(sources)].filter((source) => source.startsWith("/"));
}

function reported({ data }: MountFacts): readonly Predecessor[] {
  return data.flatMap(({ hostname, items }) => items.map((item) => ({ ...item, hostname })));
}

/** Returns the mounts of the Compose containers that a service replaces. Service names have no dots. */
function containersOf(facts: MountFacts, name: string): readonly Predecessor[] {
  return reported(facts).filter(
    ({ container }) => `${facts.stack}_${container?.service?.replaceAll(".", "-") ?? ""}` === name,
  );
}

function hasFiles(facts: MountFacts, source: string): boolean {
  return copiesOf(facts, source).some(({ Content }) => Content !== "empty");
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
