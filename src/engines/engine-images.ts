// What an engine does with registries. It has its own mirrors and certificates, so a node with an engine needs no skopeo.

import { z } from "zod";
import type { AuthConfig } from "../api/index.ts";
import { isWeftError, WeftError } from "../core/index.ts";
import { findLogin, hub, parseImageName } from "../images/index.ts";
import type { EngineApi } from "./engine-api.ts";

/** Lets an engine pull an image. Without `login`, it gets that of the daemon's user. Throws ENGINE. */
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
    const needsLogin = /unauthorized|auth credentials|authentication required|denied/i.test(reason);
    const remedy = `: check the name, and use --with-registry-auth, or run weft login ${registry} on the node`;
    return new WeftError("ENGINE", `cannot pull image ${image}: ${reason}${needsLogin ? remedy : ""}`);
  };
  const progress = await withLogin(api, image, login)
    .post(`/images/create?fromImage=${encodeURIComponent(wanted)}`, undefined, signal)
    .catch((error: unknown) => {
      throw isWeftError(error) && "reason" in error.details ? failure(String(error.details.reason)) : error;
    });
  // An error that comes after the first bytes is the last line of the answer.
  const { error } = z
    .object({ error: z.string().optional() })
    .parse(JSON.parse(progress.trim().split("\n").at(-1) || "{}"));
  if (error !== undefined) throw failure(error);
}

const Distribution = z.object({
  Descriptor: z.object({ digest: z.string().regex(/^sha256:[0-9a-f]{64}$/) }),
});

/** Lets Docker ask a registry for an image's digest. Podman lacks this route. Throws ENGINE. */
export async function digestByDocker(
  api: EngineApi,
  image: string,
  login: AuthConfig | undefined,
  signal: AbortSignal,
): Promise<string> {
  const found = await withLogin(api, image, login).find(`/distribution/${image}/json`, Distribution, signal);
  if (found === undefined) throw new WeftError("ENGINE", "its registry has no such image");
  return found.Descriptor.digest;
}

function withLogin(api: EngineApi, image: string, given: AuthConfig | undefined): EngineApi {
  const login = given ?? findLogin(parseImageName(image), process.env);
  if (login === undefined) return api;
  const serveraddress = login.Registry === hub ? "https://index.docker.io/v1/" : login.Registry;
  const json = JSON.stringify({ username: login.Username, password: login.Password, serveraddress });
  // Go's decoder wants the alphabet for URLs, and also the padding that Node's base64url leaves out.
  const text = Buffer.from(json).toString("base64").replaceAll("+", "-").replaceAll("/", "_");
  return api.withHeaders({ "x-registry-auth": text });
}
