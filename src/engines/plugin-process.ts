import type { Readable } from "node:stream";
import type { WeftClient } from "../api/client/index.ts";

/** The process context for one invocation of weft's CNI or netavark plugin. */
export interface PluginProcess {
  readonly environment: {
    readonly env: Readonly<Record<string, string | undefined>>;
    readonly stdin: Readable;
  };
  /** Throws on access if the daemon address in the environment is unusable. */
  readonly client: WeftClient;
  /** Writes to stdout, where the engine reads the response. */
  print(text: string): Promise<void>;
}
