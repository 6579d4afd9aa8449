// The push side of a registry (OCI distribution-spec, "Pushing blobs" and "Pushing Manifests"), on loopback. It serves
// no content, and claims to have every blob that isn't wanted, so that an engine sends only the others. Any local user
// can reach it, so what it receives is untrusted.

import { createHash, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createWriteStream, statSync } from "node:fs";
import { createServer, type IncomingMessage, type OutgoingHttpHeaders } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { parseUntrustedJson, readText } from "../../core/index.ts";

const maxManifestBytes = 4 * 1024 * 1024;
const digestHeader = "docker-content-digest";

type Reply = readonly [status: number, headers?: OutgoingHttpHeaders];

export class PushEndpoint implements Disposable {
  /** The digests of the blobs to ask for. */
  readonly wanted = new Set<string>();
  /** The paths of the received blobs, by the digest that the sender claims. */
  readonly blobs = new Map<string, string>();
  readonly manifests: unknown[] = [];
  readonly #dir: string;
  /** The paths of the uploads, by URL path. */
  readonly #uploads = new Map<string, string>();
  readonly #server = createServer({ requestTimeout: 0 }, (request, response) => {
    this.#respond(request).then(
      ([status, headers]) => response.writeHead(status, headers).end(),
      () => response.writeHead(400).end(), // the push fails
    );
  });

  private constructor(dir: string) {
    this.#dir = dir;
  }

  /** Listens on a free port, and stores blobs in `dir`. */
  static async open(dir: string): Promise<PushEndpoint> {
    const endpoint = new PushEndpoint(dir);
    await once(endpoint.#server.listen(0, "127.0.0.1"), "listening");
    return endpoint;
  }

  /** The image name to push to. */
  get reference(): string {
    const { port } = this.#server.address() as AddressInfo; // it listens on TCP
    return `127.0.0.1:${port}/weft-upload:latest`;
  }

  /** Returns a signal that aborts unless someone connects within `timeoutMs`. */
  unlessReached(timeoutMs: number): AbortSignal {
    const unreached = new AbortController();
    const timer = setTimeout(() => unreached.abort(), timeoutMs).unref();
    this.#server.once("connection", () => clearTimeout(timer));
    return unreached.signal;
  }

  [Symbol.dispose](): void {
    this.#server.close().closeAllConnections();
  }

  async #respond(request: IncomingMessage): Promise<Reply> {
    const { pathname, searchParams } = new URL(request.url ?? "", "http://localhost");
    const [, , , kind = "", name = ""] = pathname.split("/");
    switch (`${request.method} ${kind}`) {
      case "GET ":
        return [200];
      case "HEAD blobs": {
        const file = this.blobs.get(name);
        if (file === undefined && this.wanted.has(name)) return [404];
        return [200, { [digestHeader]: name, "content-length": file ? statSync(file).size : 1 }];
      }
      case "POST blobs": {
        const id = randomUUID();
        this.#uploads.set(`${pathname}${id}`, join(this.#dir, id));
        return [202, { location: `${pathname}${id}`, range: "0-0" }];
      }
      case "PATCH blobs":
      case "PUT blobs": {
        const [file, digest] = [this.#uploads.get(pathname), searchParams.get("digest")];
        if (file === undefined) return [404];
        await pipeline(request, createWriteStream(file, { flags: "a" }));
        if (digest === null) return [202, { location: pathname, range: `0-${statSync(file).size - 1}` }];
        this.blobs.set(digest, file);
        return [201, { [digestHeader]: digest }];
      }
      case "PUT manifests": {
        const text = await readText(request, maxManifestBytes);
        this.manifests.push(parseUntrustedJson(text));
        return [201, { [digestHeader]: `sha256:${createHash("sha256").update(text).digest("hex")}` }];
      }
      default:
        return [404];
    }
  }
}
