import { type ChildProcessWithoutNullStreams, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { delimiter } from "node:path";
import { z } from "zod";
import { LayerDigests, type LocalImage } from "../../api/index.ts";
import { parseImageName } from "../../containers/images/registry/index.ts";
import { findExecutable, WeftError } from "../../core/index.ts";
import type { Build } from "../compose/index.ts";
import type { CliEnvironment } from "../framework/context.ts";
import { withCleanup } from "./with-cleanup.ts";

const builderNames = ["docker", "podman"] as const;
type BuilderName = (typeof builderNames)[number];
type Environment = Pick<CliEnvironment, "env" | "stderr">;

const queryTimeoutMs = 30_000;
const buildTimeoutMs = 6 * 3_600_000;

const Names = z.array(z.string()).nullish();
const InspectedImage = z.object({
  Id: z.string(),
  RepoTags: Names,
  RepoDigests: Names,
  Architecture: z.string().nullish(),
  Created: z.string().nullish(),
  Size: z.number().nullish(),
  Config: z.record(z.string(), z.unknown()).nullish(),
  RootFS: z.object({ Layers: LayerDigests.nullish() }).nullish(),
  Parent: z.string().nullish(),
  Descriptor: z.object({ annotations: z.record(z.string(), z.string()).nullish() }).nullish(),
  Identity: z
    .object({
      Build: z.array(z.unknown()).nullish(),
      Pull: z.array(z.object({ Repository: z.string().default("") })).nullish(),
    })
    .nullish(),
});

/** An image as its builder reports it. */
export type InspectedImage = z.infer<typeof InspectedImage>;

/** The user's `docker` or `podman` command. */
export class Builder {
  readonly #name: BuilderName;
  readonly #path: string;
  readonly #environment: Environment;

  private constructor(name: BuilderName, path: string, environment: Environment) {
    this.#name = name;
    this.#path = path;
    this.#environment = environment;
  }

  /** Returns the first working builder on the PATH. WEFT_BUILDER restricts the choice. Throws INVALID_OPTION. */
  static async find(environment: Environment): Promise<Builder | undefined> {
    const { PATH = "", WEFT_BUILDER: choice } = environment.env;
    const names = builderNames.filter((name) => !choice || name === choice);
    if (names.length === 0 && choice !== "none")
      throw new WeftError(
        "INVALID_OPTION",
        `invalid WEFT_BUILDER ${choice}: expected docker, podman or none`,
      );
    const dirs = PATH.split(delimiter).filter((dir) => dir !== "");
    for (const name of names) {
      const path = findExecutable(process.platform === "win32" ? `${name}.exe` : name, dirs);
      if (path === undefined) continue;
      const builder = new Builder(name, path, environment);
      if ((await builder.#query(["version"])) !== undefined) return builder;
    }
    return undefined;
  }

  /** Builds and tags an image, showing the builder's output on stderr. Throws BUILD_FAILED. */
  build(image: string, { context, options, inlineDockerfile, env }: Build): Promise<void> {
    const format = this.#name === "podman" ? ["--format=docker"] : []; // the OCI format has no health checks
    const file = inlineDockerfile === undefined ? [] : ["--file=-"];
    const args = ["build", `--tag=${image}`, ...format, ...file, ...options, context];
    const child = this.#spawn(args, inlineDockerfile, env);
    child.stdout.pipe(this.#environment.stderr, { end: false });
    return this.#succeeded(child, `build image ${image}`);
  }

  /** Whether an existing image replaces the build. Like Compose, tries to pull it if the policy allows. */
  async reuse(image: string, { policy, canPull, options }: Build): Promise<boolean> {
    if (policy === "build" || policy === "unset") return false;
    if ((await this.#query(["image", "inspect", withTag(image)])) !== undefined) return true;
    if (policy === "never" || !canPull) return false;
    const platform = options.filter((option) => option.startsWith("--platform="));
    return (await this.#query(["pull", ...platform, image], buildTimeoutMs)) !== undefined;
  }

  /** Describes the image that {@link save} would export, if it exists. */
  inspect(image: string): Promise<InspectedImage | undefined> {
    return this.#inspect(withTag(image));
  }

  /** Streams an image to `read` in `docker save` format. Throws BUILD_FAILED, or the error of `read`. */
  async save(image: string, read: (archive: AsyncIterable<Buffer>) => Promise<void>): Promise<void> {
    const quiet = this.#name === "podman" ? ["--quiet"] : [];
    const child = this.#spawn(["save", ...quiet, withTag(image)]);
    const reading = read(child.stdout.iterator({ destroyOnReturn: false }))
      .catch((error: unknown) => {
        if (!child.stdout.readableEnded) child.kill();
        throw error;
      })
      .finally(() => child.stdout.resume()); // padding can follow the end of the archive
    const [exit] = await Promise.allSettled([this.#succeeded(child, `save image ${image}`), reading]);
    // A builder that fails leaves a truncated archive, so its error is the cause.
    if (exit.status === "rejected" && !child.killed) throw exit.reason;
    await reading;
  }

  /** Pushes an image to a plain HTTP registry, until the signal from `deadline` aborts. Returns whether it did. */
  async push(image: string, target: string, deadline: () => AbortSignal): Promise<boolean> {
    const push = async (...args: readonly string[]) =>
      (await this.#query(["push", ...args], buildTimeoutMs, deadline())) !== undefined;
    if (this.#name === "podman") return push("--tls-verify=false", withTag(image), `docker://${target}`);
    if ((await this.#query(["tag", withTag(image), target])) === undefined) return false;
    const options = { env: this.#environment.env, timeout: queryTimeoutMs };
    return withCleanup(
      () => push(target),
      () => spawnSync(this.#path, ["rmi", "--no-prune", target], options),
    );
  }

  /** Describes the builder's image, unless it is known to be pulled from or pushed to the repository in its name. */
  async localImage(Name: string): Promise<LocalImage | undefined> {
    const image = await this.#inspect(Name);
    if (image === undefined) return undefined;
    const Origin = originOf(this.#name, Name, image);
    return Origin && { Name, Id: image.Id, Origin };
  }

  async #inspect(name: string): Promise<InspectedImage | undefined> {
    const output = await this.#query(["image", "inspect", name]);
    return output === undefined ? undefined : z.tuple([InspectedImage]).parse(JSON.parse(output))[0];
  }

  /** Returns a command's output, or undefined if it fails. */
  async #query(
    args: readonly string[],
    timeout = queryTimeoutMs,
    signal?: AbortSignal,
  ): Promise<string | undefined> {
    const { env } = this.#environment;
    const child = spawn(this.#path, args, { env, stdio: ["ignore", "pipe", "ignore"], timeout });
    signal?.addEventListener("abort", () => child.kill());
    const [chunks, [code]] = await Promise.all([child.stdout.toArray(), once(child, "close")]);
    return code === 0 ? Buffer.concat(chunks).toString() : undefined;
  }

  #spawn(args: readonly string[], input = "", secrets: Build["env"] = {}): ChildProcessWithoutNullStreams {
    const { env, stderr } = this.#environment;
    const child = spawn(this.#path, args, { env: { ...env, ...secrets }, timeout: buildTimeoutMs });
    child.stdin.on("error", () => {}).end(input); // the exit code explains a closed pipe
    child.stderr.pipe(stderr, { end: false });
    return child;
  }

  async #succeeded(child: ChildProcessWithoutNullStreams, action: string): Promise<void> {
    const [code, signal] = await once(child, "close");
    if (code === 0) return;
    const outcome = code === null ? `was killed by ${signal}` : `exited with code ${code}`;
    throw new WeftError("BUILD_FAILED", `cannot ${action}: ${this.#name} ${outcome}. Nothing was deployed`);
  }
}

function originOf(
  builder: BuilderName,
  image: string,
  { Id, RepoTags, RepoDigests, Parent, Descriptor, Identity }: InspectedImage,
): LocalImage["Origin"] | undefined {
  const named = (name: string) => (other: string) => repositoryOf(other) === repositoryOf(name);
  // Podman gives every image a repo digest, but puts unqualified local names under localhost/.
  if (builder === "podman" && RepoTags?.some(named(`localhost/${image.replace(/^localhost\//, "")}`)))
    return "local";
  if (!RepoTags?.some(named(image))) return undefined; // a name such as `db` matched an image ID
  if (builder === "podman") return "unknown";
  const pinned = RepoDigests?.find(named(image));
  if (pinned === undefined) return "local";
  // Docker's containerd store reports every image's ID as a repo digest. Docker 29 records pulls and builds in
  // Identity. Before that, only the legacy builder and `docker load` leave a trace.
  if (!pinned.endsWith(`@${Id}`) || Identity?.Pull?.some(({ Repository }) => named(image)(Repository)))
    return undefined;
  const isLoaded = Descriptor?.annotations?.["io.containerd.image.name"] !== undefined;
  return Identity?.Build?.length || Identity?.Pull?.length || Parent || isLoaded ? "local" : "unknown";
}

/** Without a tag, Docker would save every tag of the repository, or match an image ID. */
function withTag(image: string): string {
  const { tag } = parseImageName(image);
  return image.endsWith(`:${tag}`) ? image : `${image}:${tag}`;
}

/** Strips the tag and digest, and the Docker Hub prefix that Docker omits. */
function repositoryOf(image: string): string {
  return image.replace(/(:[\w.-]+)?(@.*)?$/, "").replace(/^(docker\.io\/)?(library\/)?/, "");
}
