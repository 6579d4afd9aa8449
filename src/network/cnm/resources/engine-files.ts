import { mkdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { WeftError } from "../../../core/index.ts";
import { type ResourceHandler, resourceRanks } from "../../../linux/reconciler/index.ts";
import { type EngineFile, engineFileType } from "../plans/engine-files.ts";

/** Writes engine config files, and removes them on network deletion or controller shutdown. */
export const engineFileHandler: ResourceHandler = {
  type: engineFileType,
  rank: resourceRanks.name,
  acquire: async ({ spec }) => {
    const { path, content } = spec as EngineFile; // always built by engineFiles
    if (await isForeign(path))
      throw new WeftError(
        "FILE_EXISTS",
        `${path} already defines a network with a different driver. Choose another name, or remove that network first`,
      );
    await mkdir(join(path, ".."), { recursive: true });
    // Write to a temporary name that engines ignore, then rename, so they never see a partial file.
    await writeFile(`${path}.new`, `${JSON.stringify(content, null, 2)}\n`);
    await rename(`${path}.new`, path);
  },
  release: async ({ spec }) => {
    const { path } = spec as EngineFile; // always built by engineFiles
    if (!(await isForeign(path))) await rm(path, { force: true });
  },
};

/** Whether the file exists and defines a network for a driver other than weft. */
async function isForeign(path: string): Promise<boolean> {
  const text = await readFile(path, "utf8").catch(() => undefined); // missing; other errors surface on write
  return text !== undefined && !/: *"weft(-cni)?"/.test(text);
}
