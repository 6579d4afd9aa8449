import { isIPv4 } from "node:net";
import { type Command, InvalidArgumentError } from "commander";
import { type ClientOptions, WeftClient } from "../../api/client/index.ts";
import { systemClock, systemRandom } from "../../core/index.ts";
import { hostPortOf, listenOn } from "../foreground/local-server.ts";
import { SignalForwarder } from "../foreground/signal-forwarder.ts";
import type { CliContext } from "../framework/context.ts";

/** Options shared by `weft ui` and `weft lab ui`. */
export interface UiOptions {
  readonly listen?: { readonly host: string; readonly port: number };
  readonly open: boolean;
}

const help = `
The read-only web UI shows nodes, networks, services, containers and flows, and can run traces.
On a manager, it shows the whole cluster. Anyone with the URL can view it. Press Ctrl-C to stop.`;

export function uiCommand(command: Command, context: CliContext): void {
  addUiOptions(command).action((options: UiOptions) => showUi(context, () => context.clientOptions, options));
}

export function addUiOptions(command: Command): Command {
  return command
    .option("--listen <address>", "PORT, 127.0.0.1:PORT or [::1]:PORT (default: a free port)", parseListen)
    .option("--no-open", "Print the URL without opening a browser")
    .addHelpText("after", help);
}

function parseListen(text: string): UiOptions["listen"] {
  const [, address = "localhost", digits] = /^(?:(.+):)?(\d{1,5})$/.exec(text) ?? [];
  const port = Number(digits);
  if (!(port <= 65_535)) throw new InvalidArgumentError("Expected an address such as 127.0.0.1:8000.");
  if (address === "localhost") return { host: "127.0.0.1", port };
  if (address === "[::1]") return { host: "::1", port };
  if (isIPv4(address) && address.startsWith("127.")) return { host: address, port };
  throw new InvalidArgumentError(
    "The UI is unencrypted, so it can only listen on 127.0.0.1 or [::1]. For remote access, run weft -H ssh://HOST ui.",
  );
}

/** Serves the web UI until interrupted. Throws if the daemon is unreachable at startup or SSH exits. */
export async function showUi(
  context: CliContext,
  daemon: () => ClientOptions,
  { listen, open }: UiOptions,
): Promise<void> {
  await new WeftClient(daemon()).ping();
  const { servePage } = await import("../ui/index.ts"); // lazy, to keep CLI startup fast
  const { listener, path, ticketPath } = servePage({ daemon, clock: systemClock, random: systemRandom });
  const server = process.getBuiltinModule("node:http").createServer(listener);
  const origin = `http://${hostPortOf(await listenOn(server, listen?.host ?? "127.0.0.1", listen?.port ?? 0))}`;
  server.on("error", (error) => context.printError(error));
  try {
    using signals = new SignalForwarder();
    const signaled = new Promise((resolve) => signals.forwardTo(resolve));
    await context.print(`${origin}${path}\n`);
    if (open) openBrowser(context, `${origin}${ticketPath}`);
    await Promise.race([signaled, context.daemon.untilDisconnected()]);
  } finally {
    server.close();
    server.closeAllConnections();
  }
}

/** Per-platform commands that open a URL in the default browser. */
const openers: Partial<Record<NodeJS.Platform, readonly string[]>> = {
  darwin: ["open"],
  win32: ["rundll32", "url.dll,FileProtocolHandler"],
};

/** Prints a warning if the browser can't be opened. */
function openBrowser(context: CliContext, url: string): void {
  const { env } = context.environment;
  const warn = (reason: string) => void context.printWarnings([`cannot open a browser: ${reason}`]);
  const opener = env.BROWSER ? [env.BROWSER] : openers[process.platform];
  if (opener === undefined && !env.DISPLAY && !env.WAYLAND_DISPLAY) {
    const { port, host } = new URL(url);
    warn(
      `no display available. Open the URL manually. From another machine, first forward the port with ssh -L ${port}:${host}`,
    );
    return;
  }
  const [program = "xdg-open", ...args] = opener ?? [];
  process
    .getBuiltinModule("node:child_process")
    .spawn(program, [...args, url], { env, stdio: "ignore", detached: true }) // the browser must survive Ctrl-C
    .on("error", () => warn(`${program} failed to start. Open the URL manually`))
    .on("exit", (status) => status && warn(`${program} exited with code ${status}. Open the URL manually`))
    .unref();
}
