import type { Readable } from "node:stream";
import type { WeftClient } from "../api/client/index.ts";

/** The process that an engine has started for one call of weft's CNI or netavark plugin. */
export interface PluginProcess {
  readonly environment: {
    readonly env: Readonly<Record<string, string | undefined>>;
    readonly stdin: Readable;
  };
  /** Reading it throws if the environment names a daemon that weft cannot connect to. */
  readonly client: WeftClient;
  /** Writes to standard output, where the engine reads the answer. */
  print(text: string): Promise<void>;
}
