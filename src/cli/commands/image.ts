import { createWriteStream } from "node:fs";
import { resolve } from "node:path";
import { pipeline } from "node:stream/promises";
import type { Command } from "commander";
import type { Image, ImageRemoval } from "../../api/index.ts";
import { findLogins, helperOf, parseImageName } from "../../containers/images/registry/index.ts";
import { byteSizeText, durationText, UnnamedFile, WeftError } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import { ExitError, UsageError } from "../messages/failures.ts";
import { streamUserFile } from "../options/user-file.ts";
import {
  addListingOptions,
  idText,
  type Listing,
  type ListingOptions,
  listingRenderer,
  withFilter,
} from "../text/listing.ts";
import { Progress } from "../text/progress.ts";
import { defineInspect } from "./inspect.ts";

export function imageCommand(command: Command, context: CliContext): void {
  pullCommand(command.command("pull"), context);
  listCommand(command.command("ls").alias("list"), context);
  defineInspect(command.command("inspect"), context, "image")
    .description("Show image details as JSON")
    .argument("<image...>", "Names or IDs");
  importCommand(command.command("import"), context);
  loadCommand(command.command("load"), context);
  tagCommand(command.command("tag"), context);
  removeCommand(command.command("rm").alias("remove"), context);
  pruneCommand(command.command("prune"), context);
}

/** Pulls an image with the user's credentials and returns its ID. Throws IMAGE_UNAVAILABLE. */
export async function pull(
  { client, environment }: CliContext,
  Name: string,
  { IfMissing, quiet = false }: { readonly IfMissing: boolean; readonly quiet?: boolean | undefined },
): Promise<string> {
  const name = parseImageName(Name);
  // A helper may be slow or prompt the user, so don't run it for an image that is already there.
  const skipsHelper =
    IfMissing &&
    helperOf(name.registry, environment.env) &&
    (await client.image(Name).then(Boolean, () => false));
  const { logins, problems } = await findLogins(skipsHelper ? [] : [name], environment.env);
  const [AuthConfig] = logins;
  const progress = new Progress(environment);
  const showsBytes = environment.terminals().stderr; // byte counts would flood a log file
  for await (const { Step, Bytes, Id, Error: failure } of client.pullImage({ Name, AuthConfig, IfMissing })) {
    if (failure !== undefined) throw new WeftError("IMAGE_UNAVAILABLE", [...problems, failure].join("; "));
    if (Id !== undefined) return Id;
    if (!quiet)
      await progress.show(
        [],
        `image ${Name}: ${Step}${showsBytes && Bytes > 0 ? `, ${byteSizeText(Bytes)}` : ""}`,
      );
  }
  throw new WeftError("RESPONSE_LOST", `the daemon did not report the result of pulling ${Name}`);
}

function pullCommand(command: Command, context: CliContext): void {
  command
    .description("Pull an image from a registry and print its ID")
    .argument("<image>", "Image reference, such as nginx:1.27 or example.org/team/app@sha256:…")
    .option("-q, --quiet", "Suppress progress output")
    .action(async (name: string, { quiet }: { readonly quiet?: boolean }) =>
      context.print(`${await pull(context, name, { IfMissing: false, quiet })}\n`),
    );
}

/** A table row: one per image tag. */
type Row = Image & { readonly Repository: string; readonly Tag: string };

const listing: Listing<Row> = {
  columns: [
    { name: "Repository", header: "REPOSITORY", value: ({ Repository }) => Repository },
    { name: "Tag", header: "TAG", value: ({ Tag }) => Tag },
    {
      name: "Digest",
      header: "DIGEST",
      value: ({ Repository, RepoDigests }) =>
        RepoDigests.find((name) => name.startsWith(`${Repository}@`))?.split("@")[1] ?? "<none>",
    },
    { name: "ID", header: "IMAGE ID", value: ({ Id }, { whole }) => idText(Id, whole) },
    { name: "CreatedAt", header: "CREATED AT", value: ({ Created }) => Created },
    {
      name: "CreatedSince",
      header: "CREATED",
      value: ({ Created }, { now }) => `${durationText(now - Date.parse(Created))} ago`,
    },
    { name: "Size", header: "SIZE", value: ({ Size }) => byteSizeText(Size) },
  ],
  shown: ["Repository", "Tag", "ID", "CreatedSince", "Size"],
  id: ({ Id }, { whole }) => idText(Id, whole),
};

function rowsOf(image: Image): readonly Row[] {
  const [Repository = "<none>"] = image.RepoDigests[0]?.split("@") ?? [];
  // Task images are pulled by digest. Show the tag in angle brackets, because it is not a usable local tag.
  const pinnedTag = image.PulledAs && parseImageName(image.PulledAs).tag;
  if (image.RepoTags.length === 0)
    return [{ ...image, Repository, Tag: pinnedTag ? `<${pinnedTag}>` : "<none>" }];
  return image.RepoTags.map((name) => {
    const colon = name.lastIndexOf(":");
    return { ...image, Repository: name.slice(0, colon), Tag: name.slice(colon + 1) };
  });
}

function listCommand(command: Command, context: CliContext): void {
  addListingOptions(command, "reference, label or dangling")
    .description("List images")
    .argument("[image]", "Filter by REPOSITORY[:TAG]")
    .option("--digests", "Show digests")
    .action(async (name: string | undefined, options: ListingOptions & { readonly digests?: boolean }) => {
      const shown = options.digests === true ? listing.shown.toSpliced(2, 0, "Digest") : listing.shown;
      const render = listingRenderer({ ...listing, shown }, options);
      const images = await context.client.images({
        filters: name === undefined ? options.filter : withFilter(options, "reference", [name]),
      });
      const rows = images.flatMap((image) => rowsOf(image).slice(0, options.quiet === true ? 1 : undefined));
      await context.print(render(rows, context.environment.now()));
    });
}

function importCommand(command: Command, context: CliContext): void {
  command
    .description("Create an image from a root filesystem tarball and print its ID")
    .argument("<file>", "Archive, or - for stdin")
    .argument("<name>", "Name of the new image")
    .action(async (file: string, Name: string) => {
      const { Id } = await withArchive(context, file, (Path) => context.client.importImage({ Path, Name }));
      await context.print(`${Id}\n`);
    });
}

function loadCommand(command: Command, context: CliContext): void {
  command
    .description("Load images from an archive created by docker save or podman save")
    .option("-i, --input <file>", "Archive (default: stdin)")
    .action(async ({ input = "-" }: { readonly input?: string }) => {
      const images = await withArchive(context, input, (Path) => context.client.loadImages({ Path }));
      const lines = images.flatMap(({ Id, RepoTags }) =>
        RepoTags.length === 0
          ? `Loaded image ID: ${Id}\n`
          : RepoTags.map((name) => `Loaded image: ${name}\n`),
      );
      await context.print(lines.join(""));
    });
}

/**
 * Calls `use` with an archive path that the daemon can read. stdin is spooled to a file, because skopeo reads
 * the archive more than once.
 */
async function withArchive<T>(
  { environment, daemon }: CliContext,
  file: string,
  use: (path: string) => Promise<T>,
): Promise<T> {
  const { address } = daemon;
  const path = file === "-" ? undefined : resolve(environment.cwd(), file);
  if (path === undefined && environment.terminals().stdin)
    throw new UsageError("no archive specified. Pass a file name or pipe the archive to stdin");
  if (typeof address !== "string") {
    const content = path === undefined ? environment.stdin : streamUserFile(path);
    return use(await (await daemon.connection()).upload(content));
  }
  if (path !== undefined) return use(path);
  const copy = new UnnamedFile("");
  using cleanup = new DisposableStack();
  cleanup.defer(() => copy.close());
  await pipeline(environment.stdin, createWriteStream(copy.path));
  return await use(copy.path);
}

function tagCommand(command: Command, context: CliContext): void {
  command
    .description("Add a tag to an image")
    .argument("<image>", "Name or ID")
    .argument("<name>", "New name")
    .action((image: string, name: string) => context.client.tagImage(image, { name }));
}

function removeCommand(command: Command, context: CliContext): void {
  command
    .description("Untag images, and remove those with no tags left")
    .argument("<image...>", "Names or IDs")
    .option("-f, --force", "Remove all tags of an image ID, and untag images that containers use")
    .action((names: readonly string[], { force }: { readonly force?: boolean }) =>
      context.forEach(names, async (name) =>
        printRemoval(context, await context.client.removeImage(name, { force })),
      ),
    );
}

function pruneCommand(command: Command, context: CliContext): void {
  command
    .description("Remove unused, untagged images")
    .option("-a, --all", "Remove all unused images, including tagged ones")
    .option("-f, --force", "Do not ask for confirmation")
    .action(async ({ all = false, force = false }: { readonly all?: boolean; readonly force?: boolean }) => {
      const warning = `This will remove all ${all ? "" : "untagged "}images not used by a container.`;
      if (!force && !(await context.confirm(warning)))
        throw new ExitError(1, "image prune has been cancelled");
      await printRemoval(context, await context.client.pruneImages({ all }));
    });
}

function printRemoval(context: CliContext, { Untagged, Deleted }: ImageRemoval): Promise<void> {
  return context.print(
    [...Untagged.map((name) => `Untagged: ${name}\n`), ...Deleted.map((id) => `Deleted: ${id}\n`)].join(""),
  );
}
