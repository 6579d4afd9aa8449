import { request as httpRequest, type IncomingMessage, type RequestOptions } from "node:http";
import { isWeftError, messageOf, unprintable, WeftError } from "../core/index.ts";
import { dockerFolders, findPlugin, type PluginAddress, type PluginFolders } from "./plugin-files.ts";

/** The Docker plugin interfaces that weft supports. */
export type PluginKind = "NetworkDriver" | "IpamDriver";

/** An unvalidated JSON response from a plugin. */
export type PluginAnswer = Readonly<Record<string, unknown>>;

/** Options shared by all plugins. */
export interface PluginOptions {
  /** Defaults to Docker's plugin directories. */
  readonly folders?: PluginFolders;
  /** Timeout for each plugin request. */
  readonly answerLimitMs: number;
  /** Called when a plugin fails to remove one of its resources and weft will not retry. */
  readonly onLeftBehind: (error: WeftError) => void;
  /** True when weft is being uninstalled, in which case cleanup skips unreachable plugins. */
  readonly isFinal: boolean;
  /** Aborted on daemon shutdown. In-flight calls fail and are rolled back on the next start. */
  readonly ending: AbortSignal;
}

const connectLimitMs = 1500;
/** Maximum response size in bytes. */
const maxAnswerLength = 1 << 20;

/** The result of the activation handshake: the plugin's address and the interfaces it implements. */
interface Activation {
  readonly address: PluginAddress;
  readonly kinds: unknown;
}

/**
 * Client for a Docker plugin. Each method call is a JSON request over HTTP
 * (https://docs.docker.com/engine/extend/plugin_api/). The plugin may start after weft and may restart at any
 * time.
 */
export class Plugin {
  readonly name: string;
  readonly #options: PluginOptions;
  #activation: Promise<Activation> | undefined;

  constructor(name: string, options: PluginOptions) {
    this.name = name;
    this.#options = options;
  }

  /**
   * Discovers the plugin and checks that it implements `kind`. Throws DRIVER_NOT_FOUND, INVALID_CONFIG,
   * PLUGIN_UNREACHABLE or INVALID_DRIVER_RESPONSE.
   */
  async activate(kind: PluginKind): Promise<void> {
    const { kinds } = await this.#activated();
    if (Array.isArray(kinds) && kinds.includes(kind)) return;
    throw new WeftError("DRIVER_NOT_FOUND", `plugin ${this.name} is there, but it is no ${kind}`);
  }

  /**
   * Calls a method such as `NetworkDriver.Join`, activating the plugin first if needed. With `optional`,
   * returns an empty object if the plugin does not implement the method. Throws ABORTED, any {@link activate}
   * error, or INVALID_DRIVER_RESPONSE if the plugin reports an error.
   */
  async call(
    method: string,
    message: object,
    {
      signal,
      optional = false,
    }: { readonly signal?: AbortSignal | undefined; readonly optional?: boolean } = {},
  ): Promise<PluginAnswer> {
    const { address } = await this.#activated();
    return this.#ask(address, method, message, { signal, optional });
  }

  /**
   * Calls a cleanup method. As in Docker, an error response does not block weft's own cleanup, since many
   * plugins fail to remove resources that a reboot already cleared. Throws PLUGIN_UNREACHABLE or
   * DRIVER_NOT_FOUND, in which case the caller should retry later.
   */
  async undo(method: string, message: object, { optional = false } = {}): Promise<void> {
    try {
      await this.call(method, message, { optional });
    } catch (error) {
      if (!isWeftError(error)) throw error;
      if (error.code !== "INVALID_DRIVER_RESPONSE" && !this.#options.isFinal) throw error;
      this.#options.onLeftBehind(error);
    }
  }

  #activated(): Promise<Activation> {
    this.#activation ??= this.#activate().catch((error: unknown) => {
      this.#activation = undefined;
      throw error;
    });
    return this.#activation;
  }

  async #activate(): Promise<Activation> {
    const address = findPlugin(this.name, this.#options.folders ?? dockerFolders);
    const { Implements } = await this.#ask(address, "Plugin.Activate");
    return { address, kinds: Implements };
  }

  async #ask(
    address: PluginAddress,
    method: string,
    message?: object,
    { signal, optional }: { readonly signal?: AbortSignal | undefined; readonly optional?: boolean } = {},
  ): Promise<PluginAnswer> {
    const { answerLimitMs, ending } = this.#options;
    const limit = AbortSignal.timeout(answerLimitMs);
    let answer: { readonly status: number; readonly text: string };
    try {
      const signals = [limit, ending, ...(signal === undefined ? [] : [signal])];
      answer = await post(address, `/${method}`, message, AbortSignal.any(signals));
    } catch (error) {
      if (signal?.aborted === true)
        throw new WeftError("ABORTED", `the request was aborted during ${method} of plugin ${this.name}`, {
          cause: error,
        });
      this.#activation = undefined; // it may restart at a different address
      const why = ending.aborted
        ? "the daemon is ending"
        : limit.aborted
          ? `it did not answer within ${answerLimitMs / 1000} s`
          : messageOf(error);
      throw new WeftError("PLUGIN_UNREACHABLE", `plugin ${this.name} failed at ${method}: ${why}`, {
        cause: error,
      });
    }
    if (answer.status === 404 && optional === true) return {};
    return this.#read(method, answer);
  }

  /** Docker's network plugins report errors as `Err`, and IPAM plugins as `Error`. */
  #read(method: string, { status, text }: { readonly status: number; readonly text: string }): PluginAnswer {
    const answer = parseObject(text);
    const refusal = answer?.Err || answer?.Error;
    if (refusal)
      throw new WeftError(
        "INVALID_DRIVER_RESPONSE",
        `plugin ${this.name} refused ${method}: ${shown(String(refusal))}`,
      );
    if (answer !== undefined && status === 200) return answer;
    throw new WeftError(
      "INVALID_DRIVER_RESPONSE",
      `plugin ${this.name} answered ${method} with status ${status} and ${shown(JSON.stringify(text))}, where it should be a JSON object`,
    );
  }
}

function parseObject(text: string): PluginAnswer | undefined {
  try {
    const value: unknown = JSON.parse(text);
    // The cast is safe because JSON object keys are always strings.
    return typeof value === "object" && value !== null && !Array.isArray(value)
      ? (value as PluginAnswer)
      : undefined;
  } catch {
    return undefined;
  }
}

function shown(text: string): string {
  const short = text.length > 300 ? `${text.slice(0, 300)}...` : text;
  return short.replace(new RegExp(unprintable, "gu"), " ");
}

/** Sends a plugin request. Rejects if the connection fails, the response is truncated, or on abort. */
async function post(
  address: PluginAddress,
  path: string,
  message: object | undefined,
  signal: AbortSignal,
): Promise<{ readonly status: number; readonly text: string }> {
  const body = Buffer.from(message === undefined ? "" : JSON.stringify(message));
  const options: RequestOptions = {
    method: "POST",
    path,
    agent: false,
    signal,
    headers: { Accept: "application/vnd.docker.plugins.v1.2+json", "Content-Length": body.length },
  };
  const { tls, ...place } = "host" in address ? address : { ...address, tls: undefined };
  const request =
    tls === undefined
      ? httpRequest({ ...options, ...place })
      : process.getBuiltinModule("node:https").request({ ...options, ...place, ...tls }); // rarely needed
  const answer = await new Promise<IncomingMessage>((resolve, reject) => {
    const late = setTimeout(() => request.destroy(new Error("it accepted no connection")), connectLimitMs);
    request.once("socket", (socket) => socket.once("connect", () => clearTimeout(late)));
    request.once("close", () => clearTimeout(late));
    request.once("response", resolve);
    request.on("error", reject);
    request.end(body);
  });
  const parts: Buffer[] = [];
  let length = 0;
  for await (const part of answer as AsyncIterable<Buffer>) {
    // Chunks are Buffers because no encoding is set.
    length += part.length;
    if (length > maxAnswerLength) throw new Error(`its answer is longer than ${maxAnswerLength} bytes`);
    parts.push(part);
  }
  return { status: answer.statusCode ?? 0, text: Buffer.concat(parts).toString("utf8") };
}
