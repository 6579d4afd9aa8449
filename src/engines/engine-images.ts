// Pulls and resolves images through Docker or Podman, using the engine's mirrors and certificates.

import { z } from "zod";
import type { AuthConfig } from "../api/index.ts";
import {
  findLogin,
  isMissingTag,
  parseImageName,
  serverAddress,
  tokenUsername,
} from "../containers/images/index.ts";
import { isWeftError, WeftError } from "../core/index.ts";
import type { EngineApi } from "./engine-api.ts";

/** Pulls an image via the engine. `login` defaults to the daemon user's credentials. Throws ENGINE. */
export async function pullImage(
  api: EngineApi,
  image: string,
  login: AuthConfig | undefined,
  signal: AbortSignal,
): Promise<void> {
  const { registry, digest } = parseImageName(image);
  // Without a tag, the engine would pull all tags.
  const wanted = digest !== undefined || /:[^/]*$/.test(image) ? image : `${image}:latest`;
  const failure = (reason: string) => {
    const needsAuth = /unauthorized|auth credentials|authentication required|denied/i.test(reason);
    const remedy = `. Check the image name. To authenticate, use --with-registry-auth or run weft login ${registry} on the node`;
    return new WeftError("ENGINE", `cannot pull image ${image}: ${reason}${needsAuth ? remedy : ""}`);
  };
  const progress = await withAuth(api, image, login)
    .postWithProgress(`/images/create?fromImage=${encodeURIComponent(wanted)}`, signal)
    .catch((error: unknown) => {
      throw isWeftError(error) && "reason" in error.details ? failure(String(error.details.reason)) : error;
    });
  const error = errorIn(progress);
  if (error !== undefined) throw failure(error);
}

/** Loads a `docker save` archive into the engine. Throws ENGINE. */
export async function loadImage(
  api: EngineApi,
  archive: AsyncIterable<Buffer>,
  signal: AbortSignal,
): Promise<void> {
  const error = errorIn(await api.upload("/images/load?quiet=1", archive, signal));
  if (error !== undefined) throw new WeftError("ENGINE", `${api.name} cannot load the image: ${error}`);
}

/** Once a response has started streaming, errors are reported in its last line. */
function errorIn(progress: string): string | undefined {
  const last = progress.trim().split("\n").at(-1) || "{}";
  return z.object({ error: z.string().optional() }).parse(JSON.parse(last)).error;
}

const Distribution = z.object({
  Descriptor: z.object({ digest: z.string().regex(/^sha256:[0-9a-f]{64}$/) }),
});

/** Resolves an image's registry digest via Docker. Not supported by Podman. Throws ENGINE. */
export async function digestViaDocker(
  api: EngineApi,
  image: string,
  login: AuthConfig | undefined,
  signal: AbortSignal,
): Promise<string> {
  const missing = (reason: string) => new WeftError("ENGINE", reason, { details: { isMissing: true } });
  const found = await withAuth(api, image, login)
    .find(`/distribution/${image}/json`, Distribution, signal)
    .catch((error: unknown) => {
      throw isWeftError(error) && isMissingTag(parseImageName(image), error.message)
        ? missing(error.message)
        : error;
    });
  if (found === undefined) throw missing("image not found in the registry");
  return found.Descriptor.digest;
}

function withAuth(api: EngineApi, image: string, given: AuthConfig | undefined): EngineApi {
  const login = given ?? findLogin(parseImageName(image), process.env);
  if (login === undefined) return api;
  const { Registry, Username: username, Password: password } = login;
  const secret = username === tokenUsername ? { identitytoken: password } : { username, password };
  const json = JSON.stringify({ ...secret, serveraddress: serverAddress(Registry) });
  // Go expects URL-safe base64 with padding, which Node's base64url omits.
  const text = Buffer.from(json).toString("base64").replaceAll("+", "-").replaceAll("/", "_");
  return api.withHeaders({ "x-registry-auth": text });
}
