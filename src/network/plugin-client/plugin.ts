import { request as httpRequest, type IncomingMessage, type RequestOptions } from "node:http";
import { isWeftError, messageOf, readText, tryParseJson, unprintable, WeftError } from "../../core/index.ts";
import { dockerDirs, findPlugin, type PluginAddress, type PluginDirs } from "./plugin-files.ts";

/** The Docker plugin interfaces that weft supports. */
export type PluginKind = "NetworkDriver" | "IpamDriver";

/** An unvalidated JSON response from a plugin. */
export type PluginResponse = Readonly<Record<string, unknown>>;

/** Options shared by all plugins. */
export interface PluginOptions {
  /** Defaults to Docker's plugin directories. */
  readonly dirs?: PluginDirs;
  /** Timeout for each plugin request. */
  readonly timeoutMs: number;
  /** Called when a plugin fails to remove one of its resources and weft will not retry. */
  readonly onLeak: (error: WeftError) => void;
  /** True when weft is being uninstalled, in which case cleanup skips unreachable plugins. */
  readonly isFinal: boolean;
  /** Aborted on daemon shutdown. In-flight calls fail and are rolled back on the next start. */
  readonly shutdown: AbortSignal;
}

const connectTimeoutMs = 1500;
/** Maximum response size in bytes. */
const maxResponseBytes = 1 << 20;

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
    throw new WeftError("DRIVER_NOT_FOUND", `plugin ${this.name} does not implement ${kind}`);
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
  ): Promise<PluginResponse> {
    const { address } = await this.#activated();
    return this.#request(address, method, message, { signal, optional });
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
      this.#options.onLeak(error);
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
    const address = findPlugin(this.name, this.#options.dirs ?? dockerDirs);
    const { Implements } = await this.#request(address, "Plugin.Activate");
    return { address, kinds: Implements };
  }

  async #request(
    address: PluginAddress,
    method: string,
    message?: object,
    { signal, optional }: { readonly signal?: AbortSignal | undefined; readonly optional?: boolean } = {},
  ): Promise<PluginResponse> {
    const { timeoutMs, shutdown } = this.#options;
    const limit = AbortSignal.timeout(timeoutMs);
    let response: { readonly status: number; readonly text: string };
    try {
      const signals = [limit, shutdown, ...(signal === undefined ? [] : [signal])];
      response = await post(address, `/${method}`, message, AbortSignal.any(signals));
    } catch (error) {
      if (signal?.aborted === true)
        throw new WeftError("ABORTED", `${method} request to plugin ${this.name} was aborted`, {
          cause: error,
        });
      this.#activation = undefined; // it may restart at a different address
      const why = shutdown.aborted
        ? "the daemon is shutting down"
        : limit.aborted
          ? `timed out after ${timeoutMs / 1000}s`
          : messageOf(error);
      throw new WeftError("PLUGIN_UNREACHABLE", `${method} request to plugin ${this.name} failed: ${why}`, {
        cause: error,
      });
    }
    if (response.status === 404 && optional === true) return {};
    return this.#read(method, response);
  }

  /** Docker's network plugins report errors as `Err`, and IPAM plugins as `Error`. */
  #read(
    method: string,
    { status, text }: { readonly status: number; readonly text: string },
  ): PluginResponse {
    const response = parseObject(text);
    const failure = response?.Err || response?.Error;
    if (failure)
      throw new WeftError(
        "INVALID_DRIVER_RESPONSE",
        `plugin ${this.name} rejected ${method}: ${sanitize(String(failure))}`,
      );
    if (response !== undefined && status === 200) return response;
    throw new WeftError(
      "INVALID_DRIVER_RESPONSE",
      `plugin ${this.name} responded to ${method} with status ${status} and body ${sanitize(JSON.stringify(text))}, expected status 200 and a JSON object`,
    );
  }
}

function parseObject(text: string): PluginResponse | undefined {
  const value = tryParseJson(text);
  // The cast is safe because JSON object keys are always strings.
  return typeof value === "object" && value !== null && !Array.isArray(value)
    ? (value as PluginResponse)
    : undefined;
}

function sanitize(text: string): string {
  const short = text.length > 300 ? `${text.slice(0, 300)}...` : text;
  return short.replace(new RegExp(unprintable, "gu"), " ");
}

/** Sends a plugin request. Rejects on a connection failure, a truncated response or an abort. */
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
  const { tls, ...target } = "host" in address ? address : { ...address, tls: undefined };
  const request =
    tls === undefined
      ? httpRequest({ ...options, ...target })
      : process.getBuiltinModule("node:https").request({ ...options, ...target, ...tls }); // rarely needed
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const timer = setTimeout(() => request.destroy(new Error("connection timed out")), connectTimeoutMs);
    request.once("socket", (socket) => socket.once("connect", () => clearTimeout(timer)));
    request.once("close", () => clearTimeout(timer));
    request.once("response", resolve);
    request.on("error", reject);
    request.end(body);
  });
  return { status: response.statusCode ?? 0, text: await readText(response, maxResponseBytes) };
}
