// Load this file with `import()`, because it pulls in zod and tar.

import { appendFile, mkdir, mkdtempDisposable, open, rm, writeFile } from "node:fs/promises";
import os from "node:os";
import { dirname, join, resolve } from "node:path";
import { buffer } from "node:stream/consumers";
import type { BundlePart, BundleSources } from "../../api/index.ts";
import { isWeftError, weftVersion } from "../../core/index.ts";
import { bundleParts } from "../framework/api-checks.ts";
import type { CliContext } from "../framework/context.ts";
import { errorLine } from "../messages/failures.ts";
import { tarArchive } from "../node-add/tar-archive.ts";

/** A directory in the archive. `failure` is free text, so it is only shown on the terminal. */
interface Directory {
  readonly path: string;
  readonly parts: readonly BundlePart[];
  readonly failure?: string | undefined;
}

/** Writes a support bundle to `file`. `doctor` runs the local checks if the daemon can't be queried. */
export async function writeBundle(
  context: CliContext,
  file: string,
  doctor: () => Promise<unknown>,
): Promise<void> {
  const directories = await collect(context, doctor);
  await writeNewFile(resolve(context.environment.cwd(), file), await archiveOf(directories));
  await context.printWarnings(directories.flatMap((one) => missingFrom(one, one.failure)));
  await context.print(`Wrote ${file}. It contains names and IP addresses, so review it before sharing.\n`);
}

async function collect({ client }: CliContext, doctor: () => Promise<unknown>): Promise<Directory[]> {
  const version = () => ({ Version: weftVersion, KernelVersion: os.release(), Platform: os.platform() });
  try {
    const { NodeId } = await client.info();
    const nodes = (await client.clusterBundle()).map(({ Node, Items, Failure }, index) => ({
      path: `nodes/${index + 1}-${Node.replace(/[^\w-]/g, "_").slice(0, 64)}`, // nodes choose their own names
      parts: Items,
      failure: Failure,
    }));
    const { cluster, services, clusterTasks: tasks } = client;
    const shared = NodeId === undefined ? {} : { cluster, nodes: client.nodes, services, tasks };
    return [await read("client", { version }), await read("cluster", shared), ...nodes];
  } catch (error) {
    if (!isWeftError(error, "DAEMON_UNREACHABLE") && !isWeftError(error, "DAEMON_FORBIDDEN")) throw error;
    const findings = await doctor(); // throws if the daemon is remote
    const local = await read("client", { version, doctor: () => findings });
    return [local, { path: "nodes", parts: [], failure: errorLine(error) }];
  }
}

async function read(path: string, sources: BundleSources): Promise<Directory> {
  return { path, parts: await Array.fromAsync(bundleParts(sources)) };
}

function missingFrom({ path, parts, failure }: Directory, reason = "the query failed"): readonly string[] {
  const lines = parts.flatMap((part) =>
    part.Error ? `${path}/${part.Section} is missing: ${part.Error}` : [],
  );
  if (failure === undefined) return lines;
  return [...lines, `${path} is ${parts.length === 0 ? "missing" : "incomplete"}: ${reason}`];
}

async function archiveOf(directories: readonly Directory[]): Promise<Buffer> {
  await using staging = await mkdtempDisposable(join(os.tmpdir(), "weft-bundle-"));
  const append = async (name: string, lines: readonly string[]) => {
    const path = join(staging.path, "weft-bundle", name);
    await mkdir(dirname(path), { recursive: true });
    await appendFile(path, lines.map((line) => `${line}\n`).join(""));
  };
  for (const directory of directories) {
    await append("missing.txt", missingFrom(directory));
    for (const { Section, Records } of directory.parts.filter((part) => part.Error === undefined)) {
      const lines = Records.map((record) => JSON.stringify(record));
      await append(`${directory.path}/${Section}.jsonl`, lines);
    }
  }
  return await buffer(tarArchive(staging.path, ["weft-bundle"]));
}

async function writeNewFile(path: string, content: Buffer): Promise<void> {
  const file = await open(path, "wx", 0o600);
  try {
    await writeFile(file, content).finally(() => file.close());
  } catch (error) {
    await rm(path);
    throw error;
  }
}
