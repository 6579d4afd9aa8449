// Reports what a manager must know before it changes a service: what a storage contains, and who writes to it.

import {
  allowsWriters,
  isOnNetworkFileSystem,
  locationOf,
  overlapsAny,
  type WriterGuard,
} from "../../containers/index.ts";
import { taskLabel } from "../../core/index.ts";
import { composeProjectIn } from "../model/clashes.ts";
import { maxWriters, type SurveyedCopy, type SurveyItem, type SurveyRequest } from "../model/protocol.ts";
import { isPath } from "../storage/mounts.ts";
import type { Executors, StoredVolume } from "./executor.ts";
import { contentAt, contentOf, kindOfVolume } from "./task-storage.ts";

/** A copy, and the result of `locationOf` for it. */
type Found = Omit<SurveyedCopy, "Writers"> & { readonly location: string | undefined };

/** Describes the requested images, volumes and host paths that this node has. Throws the engine's errors. */
export async function surveyNode(
  executors: Executors,
  guard: Pick<WriterGuard, "writersOf">,
  { sources, images }: SurveyRequest,
): Promise<readonly SurveyItem[]> {
  const { runtime, engine } = executors;
  const items: SurveyItem[] = [];
  for (const Name of images) {
    // The managers can read the image from its registry if the engine is down.
    const config = await (engine.isAdded ? engine : runtime).imageConfig(Name).catch(() => undefined);
    if (config !== undefined) items.push({ Kind: "image", Name, ...config });
  }

  const names = sources.filter((source) => !isPath(source));
  const found = [
    ...(names.length === 0 ? [] : await findVolumes(executors, names)),
    ...(await Promise.all(sources.filter(isPath).map(findPath))).flat(),
  ];
  // The managers know their own tasks from the records.
  const writers = (await guard.writersOf(found.flatMap(({ location }) => location ?? []))).filter(
    (writer) => !(taskLabel in writer.labels) && !allowsWriters(writer),
  );
  for (const { location, ...copy } of found) {
    const Writers = writers
      .filter(({ locations }) => location !== undefined && overlapsAny(location, locations))
      .map(({ name, program, labels }) => ({ name, program, project: composeProjectIn(labels) }));
    items.push({ Kind: "storage", ...copy, Writers: Writers.slice(0, maxWriters) });
  }
  return items;
}

async function findVolumes(
  { runtime, engine }: Executors,
  names: readonly string[],
): Promise<readonly Found[]> {
  const describe = (volumes: readonly StoredVolume[], RunsImages: boolean) =>
    volumes
      .filter(({ Name }) => names.includes(Name))
      .map(async (volume) => ({
        Source: volume.Name,
        Backing: kindOfVolume(volume),
        Engine: volume.Engine,
        RunsImages,
        ...contentOf(volume),
        location: await locationOf({ Type: "volume", Source: volume.Name }, [volume]),
      }));
  return Promise.all([
    ...describe(engine.isAdded ? await engine.volumes(names) : [], true),
    ...describe(await runtime.volumes(names), !engine.isAdded),
    // Tasks can't mount these, but the manager must know that they exist before it starts with an empty volume.
    ...describe((await engine.unaddedVolumes?.()) ?? [], false),
  ]);
}

/** A missing path matters only if it would be created on a network file system. */
async function findPath(Source: string): Promise<Found | []> {
  const [content, isShared] = await Promise.all([contentAt(Source), isOnNetworkFileSystem(Source)]);
  if (content === undefined && !isShared) return [];
  const Backing = content === "file" ? "disposable" : isShared ? "network" : "directory";
  const IsEmpty = content === undefined || content === "empty";
  return { Source, Backing, IsEmpty, location: await locationOf({ Type: "bind", Source }, []) };
}
