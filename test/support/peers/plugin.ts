import { once } from "node:events";
import {
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { until } from "../../e2e/until.ts";
import { type RunningProgram, startServer } from "./programs.ts";

/** A one-time fault to inject into the plugin. By default it fires after the call has taken effect. */
export interface PluginFault {
  /** The method to fail, such as `NetworkDriver.Join`. */
  readonly method: string;
  /** If set, the plugin does not perform the requested operation before it fails. */
  readonly idle?: true;
  /** Hang or exit instead of responding. */
  readonly how?: "hangs" | "dies";
  /** A raw body to send instead of the real response. */
  readonly text?: string;
  /** Fields to override in the real response. */
  readonly response?: Readonly<Record<string, unknown>>;
}

/** The resources that the plugin is tracking. */
export interface PluginState {
  readonly networks: Record<string, { readonly gateway: string; readonly options: Record<string, string> }>;
  readonly endpoints: Record<string, true>;
  /** Endpoints that have joined a sandbox. */
  readonly joined: Record<string, true>;
  /** Endpoints that provide external connectivity. */
  readonly external: Record<string, true>;
  /** Allocated addresses, by pool. */
  readonly pools: Record<string, string[]>;
}

export interface PluginCall {
  readonly method: string;
  readonly message: Readonly<Record<string, unknown>>;
}

const socketDir = "/run/docker/plugins";
let nextId = 0;

/** Runs plugin-program.ts as a child process and registers it in Docker's plugin directory. */
export class TestPlugin {
  readonly name = `weft-test-${process.pid}-${nextId++}`;
  readonly #dir = mkdtempSync(join(realpathSync(tmpdir()), "weft-plugin-"));
  readonly #netns: string;
  #program: RunningProgram | undefined;

  /** `netns` is the path of the network namespace in which the plugin creates interfaces. */
  constructor(netns: string) {
    this.#netns = netns;
  }

  get socketPath(): string {
    return join(this.#dir, "plugin.sock");
  }

  /** The symlink to the socket in Docker's plugin directory. */
  get #link(): string {
    return join(socketDir, `${this.name}.sock`);
  }

  /**
   * Starts the plugin and waits until it is listening. Pass "forgets" to simulate an IPAM driver that loses
   * its pools on restart and needs weft to replay the allocations.
   */
  async start(memory: "remembers" | "forgets" = "remembers"): Promise<void> {
    rmSync(this.socketPath, { force: true }); // left by a killed process
    mkdirSync(socketDir, { recursive: true });
    if (lstatSync(this.#link, { throwIfNoEntry: false }) === undefined)
      symlinkSync(this.socketPath, this.#link);
    const program = fileURLToPath(new URL("plugin-program.ts", import.meta.url));
    const args = [program, this.socketPath, this.#dir, memory];
    this.#program = await startServer(this.#netns, process.execPath, args, "ready");
  }

  /** Kills the process, leaving its state and socket in place. */
  async kill(): Promise<void> {
    await this.#program?.stop();
    this.#program = undefined;
  }

  /** Injects a fault into the next call of the given method. */
  injectFault(fault: PluginFault): void {
    writeFileSync(join(this.#dir, "misdeed.json"), JSON.stringify(fault));
  }

  get hasPendingFault(): boolean {
    return existsSync(join(this.#dir, "misdeed.json"));
  }

  get state(): PluginState {
    const text = readFileSync(join(this.#dir, "state.json"), "utf8");
    return JSON.parse(text) as PluginState; // plugin-program.ts wrote it
  }

  /** Waits until the plugin has released all its resources and sent its last response. */
  async untilEmpty(): Promise<void> {
    const text = () => JSON.stringify(this.state);
    const nothing = {
      networks: {},
      endpoints: {},
      joined: {},
      external: {},
      pools: {},
    } satisfies PluginState;
    await until("the plugin has released all resources", () => text() === JSON.stringify(nothing), text);
    // The plugin saves its state just before it responds. It can only close a new connection after that.
    await once(connect(this.socketPath).end().resume(), "close");
  }

  /** Returns and clears the call log. */
  calls(): readonly PluginCall[] {
    const file = join(this.#dir, "calls");
    const text = existsSync(file) ? readFileSync(file, "utf8") : "";
    rmSync(file, { force: true });
    return text
      .split("\n")
      .filter((line) => line !== "")
      .map((line) => JSON.parse(line) as PluginCall); // our JSON
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.discard();
  }

  /** Kills the process and removes all its files. */
  async discard(): Promise<void> {
    await this.kill();
    rmSync(this.#link, { force: true });
    rmSync(this.#dir, { recursive: true, force: true });
    for (const dir of [socketDir, "/run/docker"]) {
      try {
        rmdirSync(dir);
      } catch {
        return; // still in use, or already removed by another test
      }
    }
  }
}
