import { type Command, Option } from "commander";
import type { CliContext } from "../framework/context.ts";
import { count } from "../framework/weft-command.ts";
import { UsageError } from "../messages/failures.ts";
import { addNode } from "../node-add/add-node.ts";
import { localInstallation, type PackageSource, packageSource } from "../node-add/weft-package.ts";
import { parseSshAddress, type SshAddress } from "../ssh/ssh-address.ts";
import { idText } from "../text/listing.ts";
import { warnAboutQuorum } from "./cluster.ts";

/** Parsed options from {@link addPackageOptions}. */
export interface PackageOptions {
  readonly package?: string;
  readonly allowHttp?: boolean;
  readonly ignoreProblems?: boolean;
  readonly closePorts?: boolean;
}

interface NodeAddOptions extends PackageOptions {
  readonly init?: boolean;
  readonly wireguard?: boolean;
  readonly wireguardPort?: number;
  readonly manager?: boolean;
  readonly advertiseAddr?: string;
  readonly reinstall?: boolean;
}

export function nodeAddCommand(command: Command, context: CliContext): void {
  command
    .description("Install and start weft on a host over SSH, and add it to the cluster")
    .argument("<host>", "[USER@]HOST[:PORT]; the user must be root or have passwordless sudo")
    .option("--init", "Create a cluster with this host as its first manager, and switch to its context")
    .option(
      "--wireguard",
      "Encrypt traffic between nodes (the default); --wireguard=false turns it off with --init",
    )
    .addOption(new Option("--no-wireguard").hideHelp())
    .option("--wireguard-port <port>", "WireGuard UDP port on this host (default: 51820)", count)
    .addOption(
      new Option("--manager", "Join as a manager, or promote the host if it is a worker").conflicts("init"),
    )
    .option("--advertise-addr <address>", "Address or interface to advertise to other nodes");
  addPackageOptions(command)
    .option("--reinstall", "Install even if the host has the same or a newer version")
    .addHelpText("after", examples)
    .action(async (host: string, options: NodeAddOptions) => {
      const { init, manager, wireguard, reinstall = false, ignoreProblems = false } = options;
      if (wireguard !== undefined && !init)
        throw new UsageError(
          "--wireguard requires --init. Joining nodes inherit this setting from the cluster",
        );
      const address = parseHostArgument(host);
      const source = sourceOf(context, options);
      const { Id, Hostname, Role, Address, Status, Message } = await addNode(context, address, {
        role: init ? "first" : manager ? "manager" : "worker",
        advertiseAddr: options.advertiseAddr,
        wireguard,
        wireguardPort: options.wireguardPort,
        source,
        reinstall,
        ignoreProblems,
        closePorts: options.closePorts === true,
      });
      await context.print(
        `${address.host} is node ${idText(Id, false)} (${Hostname}), a ${Role} at ${Address}.\n`,
      );
      if (Status !== "ready") await context.printWarnings([`the node is ${Status}: ${Message}`]);
      if (manager) await warnAboutQuorum(context);
    });
}

/** Adds the options of commands that install weft over SSH. */
export function addPackageOptions(command: Command): Command {
  return command
    .option(
      "--package <source>",
      "Package file, release directory or release URL (default: the local weft installation)",
    )
    .option("--allow-http", "Allow the host to download the release over plain HTTP")
    .option("--ignore-problems", "Install even if weft doctor finds problems on the host")
    .option("--close-ports", "Upgrade even if the host's firewall will then close published ports");
}

/** Returns the packages that the options select. Throws UsageError. */
export function sourceOf({ environment }: CliContext, options: PackageOptions): PackageSource {
  return options.package === undefined
    ? localInstallation(process.argv[1] ?? "")
    : packageSource(options.package, environment.cwd(), options);
}

/** Parses `[USER@]HOST[:PORT]`. Throws UsageError. */
export function parseHostArgument(host: string): SshAddress {
  const address = parseSshAddress(host.startsWith("ssh://") ? host : `ssh://${host}`);
  if (address.socket === undefined) return address;
  throw new UsageError(
    `invalid host ${host}: the installed daemon uses the default socket. Omit the socket path`,
  );
}

const examples = `
Without --init, the host joins the cluster of the current context. After a failure, run the
command again.

Examples:
  weft node add root@a.example.org --init
  weft node add root@b.example.org --package dist/package`;
