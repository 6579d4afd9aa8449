import { createHash } from "node:crypto";
import { isIP } from "node:net";
import type { AuthConfig } from "../api/index.ts";
import {
  contains,
  isLoopback,
  isWeftError,
  type Job,
  type Jobs,
  parseAddress,
  parsePrefix,
  WeftError,
} from "../core/index.ts";
import { findLogin, fullName, hub, type ImageName, registryOf } from "./registry/index.ts";
import type { Skopeo } from "./skopeo.ts";

/** The keys of the daemon's configuration that concern registries. */
export interface RegistryConfig {
  readonly "registry-mirrors": readonly string[];
  readonly "insecure-registries": readonly string[];
}

/** Where skopeo gets an image. */
export interface ImageSource {
  /** With its transport; see containers-transports(5). */
  readonly reference: string;
  /** The file on the host, if the reference names `confinedInput`. */
  readonly archive?: string;
  /** Whether the registry may speak plain HTTP, or have any certificate. */
  readonly isInsecure?: boolean;
  readonly login?: AuthConfig | undefined;
}

/** What users should do about some of skopeo's messages. */
const remedies: readonly (readonly [RegExp, (registry: string) => string])[] = [
  [
    /unauthorized|authentication required|denied|invalid username/i,
    (registry) => `check the name, or run weft login ${registry}; a service also needs --with-registry-auth`,
  ],
  [
    /HTTP response to HTTPS client/,
    (registry) =>
      `the registry has no TLS: add ${registry} to insecure-registries in the daemon's configuration`,
  ],
  [/x509: /, (registry) => `copy the registry's CA to /etc/containers/certs.d/${registry}/ca.crt`],
];

/** How long a registry may be silent after a short question, in ms. After 30 s without a connection, skopeo tries its own next mirror. */
const answerWithinMs = 45_000;
/** Fits the errors of a mirror that works, but lacks an image. Docker Hub's mirrors also refuse a name that Docker Hub lacks. */
const lacksImage = /manifest unknown|name unknown|not found|denied|unauthorized/i;

/** Asks registries and their mirrors. */
export class Registries {
  readonly #skopeo: Pick<Skopeo, "run">;
  readonly #config: RegistryConfig;
  readonly #jobs: Jobs;
  /** By mirror. A pull may succeed without its mirror, so only the log and `weft doctor` can tell of a broken one. */
  readonly #mirrorJobs = new Map<string, Job>();

  constructor(skopeo: Pick<Skopeo, "run">, config: RegistryConfig, jobs: Jobs) {
    this.#jobs = jobs;
    this.#skopeo = skopeo;
    this.#config = config;
  }

  /**
   * Calls `use` with the digest that a name has now and the place of that image: first at each mirror, and then at the registry. Returns
   * the first success. Throws the registry's error, which is IMAGE_UNAVAILABLE if skopeo has failed.
   */
  async locate<T>(
    name: ImageName,
    login: AuthConfig | undefined,
    signal: AbortSignal,
    use: (digest: string, source: ImageSource) => Promise<T>,
  ): Promise<T> {
    const tryAt = async (server: string) => {
      const registry = registryOf(server);
      const sourceOf = (digest: string | undefined): ImageSource => ({
        reference: `docker://${fullName({ ...name, registry, digest })}`,
        isInsecure: server.startsWith("http://") || this.#isInsecure(registry),
        login: login?.Registry === registry ? login : findLogin({ ...name, registry }, process.env),
      });
      const digest = name.digest ?? (await this.#digestAt(sourceOf(undefined), signal));
      return use(digest, sourceOf(digest));
    };
    const ofMirrors: string[] = [];
    for (const mirror of name.registry === hub ? this.#config["registry-mirrors"] : []) {
      const job = this.#mirrorJobs.get(mirror) ?? this.#jobs.add(`registry mirror ${mirror}`);
      this.#mirrorJobs.set(mirror, job);
      try {
        const result = await tryAt(mirror);
        job.succeed();
        return result;
      } catch (error) {
        if (!isWeftError(error, "IMAGE_UNAVAILABLE")) throw error; // otherwise the next place may have the image
        ofMirrors.push(`mirror ${mirror}: ${reasonOf(error)}`);
        if (!lacksImage.test(error.message)) job.fail(new Error(reasonOf(error)));
      }
    }
    return tryAt(name.registry).catch((error: unknown) => {
      if (!isWeftError(error, "IMAGE_UNAVAILABLE")) throw error;
      const reason = withRemedy(error, name.registry);
      const message = ofMirrors.length === 0 ? reason : [...ofMirrors, `${hub}: ${reason}`].join("; ");
      throw new WeftError(error.code, message, { cause: error });
    });
  }

  /** Throws LOGIN_FAILED. */
  async checkAuth({ Registry, Username, Password }: AuthConfig, signal: AbortSignal): Promise<void> {
    const options = [
      ...tlsOptions("", this.#isInsecure(Registry)),
      `--username=${Username}`,
      "--password-stdin",
    ];
    try {
      await this.#skopeo.run({
        args: ["login", ...options, "--", Registry],
        input: Password,
        patienceMs: answerWithinMs,
        signal,
      });
    } catch (cause) {
      if (!isWeftError(cause, "IMAGE_UNAVAILABLE")) throw cause;
      const message = /invalid username/.test(cause.message) ? cause.message : withRemedy(cause, Registry);
      throw new WeftError("LOGIN_FAILED", `cannot log in to ${Registry}: ${message}`, { cause });
    }
  }

  /** A manifest may be a list with an image for each architecture. Its digest then suits every node. */
  async #digestAt({ reference, isInsecure, login }: ImageSource, signal: AbortSignal): Promise<string> {
    const args = ["inspect", "--raw", ...tlsOptions("", isInsecure), reference];
    const manifest = await this.#skopeo.run({ args, login, patienceMs: answerWithinMs, signal });
    return `sha256:${createHash("sha256").update(manifest).digest("hex")}`;
  }

  /** As with Docker, a registry on the host itself needs no TLS. */
  #isInsecure(registry: string): boolean {
    const host = registry.replace(/:\d+$/, "").replace(/^\[(.*)\]$/, "$1");
    const address = isIP(host) === 0 ? undefined : parseAddress(host);
    if (host === "localhost" || (address !== undefined && isLoopback(address))) return true;
    return this.#config["insecure-registries"].some((entry) =>
      /\/\d+$/.test(entry)
        ? address !== undefined && contains(parsePrefix(entry), address)
        : registryOf(entry) === registry,
    );
  }
}

/** Returns skopeo's options for a registry's TLS. Without any, the host's registries.conf decides. */
export function tlsOptions(prefix: "" | "src-", isInsecure = false): readonly string[] {
  return isInsecure ? [`--${prefix}tls-verify=false`] : [];
}

/** skopeo begins with what it was doing, and repeats the image's name there. */
function reasonOf(error: WeftError): string {
  return error.message.replace(/^(Error parsing image name|initializing source) \S+: /, "");
}

function withRemedy(error: WeftError, registry: string): string {
  const reason = reasonOf(error);
  const remedy = remedies.find(([pattern]) => pattern.test(reason))?.[1](registry);
  return remedy === undefined ? reason : `${reason}: ${remedy}`;
}
