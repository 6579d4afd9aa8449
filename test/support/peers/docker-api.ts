import { Agent, type IncomingMessage, request } from "node:http";
import { text } from "node:stream/consumers";

/** A Docker Engine API client that connects over a Unix socket (docs.docker.com/engine/api). */
export class DockerApi {
  readonly #socketPath: string;
  readonly #agent = new Agent({ keepAlive: true });

  constructor(socketPath: string) {
    this.#socketPath = socketPath;
  }

  async get<T>(path: string): Promise<T> {
    return JSON.parse(await this.#call("GET", path)) as T; // the caller knows the API
  }

  /** Posts an optional JSON body and returns the parsed response, or undefined if it is empty. */
  async post<T>(path: string, body?: unknown): Promise<T> {
    const content = await this.postForText(path, body);
    return (content === "" ? undefined : JSON.parse(content)) as T; // the caller knows the API
  }

  /** Like {@link post}, but returns the raw response body. */
  postForText(path: string, body?: unknown): Promise<string> {
    return this.#call("POST", path, "application/json", body === undefined ? "" : JSON.stringify(body));
  }

  upload(path: string, tar: Uint8Array): Promise<string> {
    return this.#call("POST", path, "application/x-tar", tar);
  }

  async delete(path: string): Promise<void> {
    await this.#call("DELETE", path);
  }

  /** Closes the keep-alive connections. */
  close(): void {
    this.#agent.destroy();
  }

  async #call(
    method: string,
    path: string,
    type = "application/json",
    body: string | Uint8Array = "",
  ): Promise<string> {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const call = request({
        socketPath: this.#socketPath,
        agent: this.#agent,
        method,
        path,
        headers: { host: "docker", "content-type": type, "content-length": Buffer.byteLength(body) },
        signal: AbortSignal.timeout(timeoutMs),
      });
      call.once("response", resolve).once("error", reject).end(body);
    });
    const content = await text(response);
    if (response.statusCode !== undefined && response.statusCode < 400) return content;
    throw new DockerError(`${method} ${path}: ${response.statusCode}: ${messageOf(content)}`);
  }
}

/** An error response from the Docker Engine, including its message. */
class DockerError extends Error {}

/** Request timeout, set well above the slowest call (publishing 100 ports takes 6 s). */
const timeoutMs = 120_000;

function messageOf(content: string): string {
  try {
    return (JSON.parse(content) as { readonly message: string }).message; // the API's error format
  } catch {
    return content;
  }
}
