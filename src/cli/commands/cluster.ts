import { Argument, type Command } from "commander";
import type { AddressPool, ClusterInitInput, ClusterJoin, ClusterKeys, NodeRole } from "../../api/index.ts";
import { familyOf, isWeftError, parsePrefix, systemClock, waitUntil } from "../../core/index.ts";
import { addDecryptionOptions, decryptBackup, type KeyOptions } from "../backup/encryption.ts";
import type { CliContext } from "../framework/context.ts";
import {
  addFieldOptions,
  collect,
  commandPath,
  count,
  type FieldsOf,
  flag,
  givenFields,
  hidden,
  type OptionsFor,
  seconds,
  text,
  time,
} from "../framework/weft-command.ts";
import { UsageError } from "../messages/failures.ts";
import { convertCluster } from "../node-upgrade/convert-cluster.ts";
import { choice } from "../options/service-options.ts";
import {
  addColumnFilter,
  filteredByColumns,
  idText,
  type Listing,
  type ListingOptions,
  listingRenderer,
} from "../text/listing.ts";
import { Progress } from "../text/progress.ts";
import { addFormatOption, objectRenderer } from "../text/template.ts";
import { withRetryCommand } from "./retry-command.ts";
import { backupCommand } from "./store.ts";

export function clusterCommand(command: Command, context: CliContext): void {
  initCommand(command.command("init"), context);
  joinCommand(command.command("join"), context);
  leaveCommand(command.command("leave"), context);
  inspectCommand(command.command("inspect"), context);
  updateCommand(command.command("update"), context);
  joinTokenCommand(command.command("join-token"), context);
  backupCommand(command.command("backup").description("Back up cluster state and secrets"), context, () =>
    context.client.backupCluster(),
  );
  restoreCommand(command.command("restore"), context);
  const keys = command.command("keys").description("Manage encryption keys for node-to-node traffic");
  listKeysCommand(keys.command("ls"), context);
  keys
    .command("rotate")
    .description("Rotate the gossip, IPsec and WireGuard keys without interrupting traffic")
    .action(() => context.client.rotateClusterKeys());
  caCommand(command.command("ca"), context);
}

function caCommand(command: Command, context: CliContext): void {
  const rotate = async () => {
    await context.client.rotateClusterCa();
    await context.printNotes([
      "CA rotation continues in the background. Run weft doctor on a manager to check progress. After a compromise, follow the steps in SECURITY.md before changing secrets",
    ]);
  };
  command
    .command("rotate")
    .description("Rotate the CA, all node certificates and the join tokens")
    .action(rotate);
  command
    .description("Manage the cluster certificate authority (CA)")
    .option("--rotate", "Same as the rotate subcommand")
    .action((options: { readonly rotate?: boolean }) =>
      options.rotate === true ? rotate() : command.help(),
    );
}

/** `--wireguard=false` becomes `--no-wireguard`. Without either flag, the field stays unset. */
function wireguardFlags(help: string) {
  return [flag("--wireguard", help), hidden(flag("--no-wireguard", ""))];
}

/** Options for `weft cluster init`, keyed by API request field. */
const initOptions = {
  AdvertiseAddr: text("--advertise-addr <address>", "Address or interface to advertise to other nodes"),
  ListenAddr: text(
    "--listen-addr <ip:port>",
    "Address to listen on for other nodes (default: all addresses, port 2377)",
  ),
  DataPathAddr: text(
    "--data-path-addr <address>",
    "Address or interface for overlay network traffic (default: --advertise-addr)",
  ),
  DataPathPort: {
    flags: "--data-path-port <port>",
    help: "VXLAN UDP port on all nodes; encrypted networks use this port + 1 (default: 4789)",
    parse: count,
  },
  GossipPort: {
    flags: "--gossip-port <port>",
    help: "TCP and UDP port for gossip between nodes (default: 7946)",
    parse: count,
  },
  Wireguard: wireguardFlags("Encrypt traffic between nodes (the default); --wireguard=false turns it off"),
  WireguardPort: {
    flags: "--wireguard-port <port>",
    help: "WireGuard UDP port on this host (default: 51820)",
    parse: count,
  },
  WireguardSubnet: text(
    "--wireguard-subnet <cidr>",
    "Subnet (/16) for WireGuard tunnel addresses (default: a free one)",
  ),
  CertificateExpiry: time(
    "--cert-expiry <duration>",
    "Validity period of node certificates (default: 2160h)",
  ),
  Availability: choice("--availability <availability>", "Scheduling availability of this node", [
    "active",
    "pause",
    "drain",
  ]),
} satisfies OptionsFor<Omit<ClusterInitInput, "DefaultAddrPools">>;

function initCommand(command: Command, context: CliContext): void {
  addPoolOptions(addFieldOptions(command, context.environment, "Options:", initOptions))
    .description("Create a cluster with this host as its first manager")
    .action(async (options: FieldsOf<typeof initOptions> & PoolOptions) => {
      const request = { ...givenFields(initOptions, options), ...poolsOf(options) };
      const { NodeId, Warnings = [] } = await context.client.initCluster(request).catch((error: unknown) => {
        throw withRetryCommand(error, command);
      });
      await context.printWarnings(Warnings);
      await context.print(`Cluster initialized. This node (${idText(NodeId, false)}) is now a manager.\n\n`);
      await printJoinCommand(context, "worker");
    });
}

/** Options for `weft cluster join`, keyed by API request field. */
const joinOptions = {
  Token: text("--token <token>", "Join token, or - to read it from stdin and hide it from other users"),
  AdvertiseAddr: initOptions.AdvertiseAddr,
  DataPathAddr: initOptions.DataPathAddr,
  WireguardPort: initOptions.WireguardPort,
} satisfies OptionsFor<Omit<ClusterJoin, "Manager">>;

function joinCommand(command: Command, context: CliContext): void {
  addFieldOptions(command, context.environment, "Options:", joinOptions)
    .description("Join a cluster, or point this node at a new manager address")
    .argument("<manager>", "Manager address as HOST[:PORT] (default port: 2377)")
    .action(async (manager: string, { Token, ...addresses }: FieldsOf<typeof joinOptions>) => {
      const token = Token === "-" ? await context.readLine() : Token;
      const { NodeId, Warnings = [] } = await new Progress(context.environment).during(
        `Joining the cluster at ${manager}`,
        () => context.client.joinCluster({ Token: token, Manager: manager, ...addresses }),
      );
      await context.print(`This host joined the cluster as node ${idText(NodeId, false)}.\n`);
      await context.printWarnings(Warnings);
      await warnAboutQuorum(context);
    });
}

/** Prints a warning if the manager quorum is at risk. Does nothing on a worker. */
export async function warnAboutQuorum(context: CliContext): Promise<void> {
  // Workers reject this request. The warning is only advisory, so an error must not fail the calling command.
  const advice = await context.client.cluster().then(
    ({ Quorum }) => Quorum.Advice,
    (error: unknown) => (isWeftError(error, "NO_QUORUM") ? error.message : ""),
  );
  if (advice) await context.printWarnings([advice]);
}

function restoreCommand(command: Command, context: CliContext): void {
  const { AdvertiseAddr, ListenAddr, DataPathAddr, WireguardPort } = initOptions;
  const options = { AdvertiseAddr, ListenAddr, DataPathAddr, WireguardPort };
  addFieldOptions(addDecryptionOptions(command), context.environment, "Options for a new host:", options)
    .description("Restore a cluster from a backup, with this host as the only manager")
    .argument("<file>", "File from `weft cluster backup`")
    .action(async (file: string, given: FieldsOf<typeof options> & KeyOptions) => {
      const Backup = (await decryptBackup(context, file, given)).toString("base64");
      const addresses = givenFields(options, given);
      const { NodeId, Warnings = [] } = await context.client.restoreCluster({ Backup, ...addresses });
      await context.printWarnings(Warnings);
      await context.print(
        `Cluster restored. This node (${idText(NodeId, false)}) is now the only manager.\n`,
      );
      await waitForNodes(context);
      await warnAboutMissingData(context);
    });
}

/**
 * Waits for each node to reconnect to the restored manager or be marked down, then warns about any that
 * aren't ready. Until they reconnect, all new tasks would be scheduled on this host.
 */
async function waitForNodes(context: CliContext): Promise<void> {
  const missing = async () => (await context.client.nodes()).filter(({ Status }) => Status !== "ready");
  const isSettled = async () => (await missing()).every(({ Status }) => Status !== "disconnected");
  if (!(await isSettled())) await context.print("Waiting for the other nodes …\n");
  await waitUntil(systemClock, { timeoutMs: 15_000, intervalMs: 250 }, isSettled);
  await context.printWarnings(
    (await missing()).map(({ Hostname, Status, Message }) => `node ${Hostname} is ${Status}: ${Message}`),
  );
}

/** Waits briefly for the nodes to report their volumes, then lists the services that can't use the backup's. */
async function warnAboutMissingData(context: CliContext): Promise<void> {
  const problems = async () =>
    (await context.client.services()).flatMap(({ Spec, MissingData }) =>
      MissingData === undefined ? [] : `service ${Spec.Name} cannot start: ${MissingData}`,
    );
  await waitUntil(
    systemClock,
    { timeoutMs: 3000, intervalMs: 250 },
    async () => (await problems()).length === 0,
  );
  await context.printWarnings(await problems());
}

function leaveCommand(command: Command, context: CliContext): void {
  command
    .description("Leave the cluster")
    .option(
      "-f, --force",
      "Leave even if containers use cluster networks, this is the last manager or a required relay, or no manager is reachable",
    )
    .action(({ force = false }: { readonly force?: boolean }) => context.client.leaveCluster({ force }));
}

function inspectCommand(command: Command, context: CliContext): void {
  addFormatOption(command)
    .description("Show cluster details as JSON")
    .action(async ({ format }: { readonly format?: string }) => {
      const render = objectRenderer(format, (cluster) => `${JSON.stringify(cluster, null, 4)}\n`);
      await context.print(render(await context.client.cluster()));
    });
}

/** Options for `weft cluster update`, keyed by API request field. */
const updateOptions = {
  CertificateExpiry: time("--cert-expiry <duration>", "Validity period of node certificates, such as 2160h"),
  HeartbeatTimeout: time(
    "--heartbeat-timeout <duration>",
    "Time without a heartbeat before a failed node's tasks are rescheduled (initially 8s)",
  ),
  RestartGrace: time(
    "--restart-grace <duration>",
    "How long a node keeps its tasks and DNS records while its daemon is down (initially 5m)",
  ),
  Wireguard: wireguardFlags(
    "Encrypt traffic between nodes, without downtime; --wireguard=false turns it off",
  ),
  WireguardSubnet: initOptions.WireguardSubnet,
};

function updateCommand(command: Command, context: CliContext): void {
  addFieldOptions(addPoolOptions(command), context.environment, "Options:", updateOptions)
    .description("Update cluster settings")
    .action(async (options: FieldsOf<typeof updateOptions> & PoolOptions) => {
      const changes = { ...poolsOf(options), ...givenFields(updateOptions, options) };
      if (Object.keys(changes).length === 0)
        throw new UsageError(`no changes specified. See \`${commandPath(command)} --help\``);
      const { Wireguard } = changes;
      if (Wireguard === undefined) return context.client.updateCluster(changes);
      await convertCluster(context, { ...changes, Wireguard });
      await context.print(`Traffic between nodes is ${Wireguard ? "" : "not "}encrypted.\n`);
    });
}

interface JoinTokenOptions {
  readonly rotate?: boolean;
  readonly singleUse?: boolean;
  readonly ttl?: number;
  readonly quiet?: boolean;
}

function joinTokenCommand(command: Command, context: CliContext): void {
  command
    .description("Print the command for joining the cluster")
    .addArgument(new Argument("<role>", "worker or manager").choices(["worker", "manager"]))
    .option("--rotate", "Replace the role's reusable token and revoke its single-use tokens")
    .option("--single-use", "Issue a short-lived token that admits one node")
    .option("--ttl <duration>", "Token lifetime, up to 24h; implies --single-use (default: 15m)", seconds)
    .option("-q, --quiet", "Print only the token")
    .action(async (role: NodeRole, options: JoinTokenOptions) => printJoinCommand(context, role, options));
}

async function printJoinCommand(
  context: CliContext,
  role: NodeRole,
  { rotate = false, quiet = false, singleUse, ttl = singleUse ? 15 * 60 : undefined }: JoinTokenOptions = {},
): Promise<void> {
  const { Token, Manager } = await context.client.joinToken({ role, rotate, ttl });
  if (quiet) return context.print(`${Token}\n`);
  const address = Manager.startsWith("[") ? `'${Manager}'` : Manager; // shells may treat brackets as a glob
  await context.print(
    `To add a ${role}, run this command on another host:\n\n  weft cluster join --token ${Token} ${address}\n`,
  );
}

const keyListing: Listing<ClusterKeys["Keys"][number] & Omit<ClusterKeys, "Keys">> = {
  columns: [
    { name: "ID", header: "KEY", value: ({ Id }) => Id },
    { name: "Use", header: "USE", value: ({ Use }) => Use },
    { name: "Changed", header: "CHANGED", value: ({ Changed }) => Changed },
    { name: "Lagging", header: "PENDING NODES", value: ({ Lagging }) => Lagging.join(",") },
    {
      name: "OldWireguardKeys",
      header: "OLD WIREGUARD KEYS",
      value: ({ Wireguard }) => Wireguard?.Pending.join(",") ?? "",
    },
    { name: "WaitingFor", header: "WAITING FOR", value: ({ Wireguard }) => Wireguard?.WaitingFor ?? "" },
  ],
  shown: ["ID", "Use", "Changed", "Lagging", "OldWireguardKeys", "WaitingFor"],
};

function listKeysCommand(command: Command, context: CliContext): void {
  addFormatOption(addColumnFilter(command, keyListing))
    .description("List encryption keys (without key material)")
    .action(async (options: ListingOptions) => {
      const render = listingRenderer(keyListing, options);
      const { Keys, ...state } = await context.client.clusterKeys();
      const keys = Keys.map((key) => ({ ...key, ...state }));
      await context.print(
        render(await filteredByColumns(keyListing, keys, options), context.environment.now()),
      );
    });
}

interface PoolOptions {
  readonly defaultAddrPool?: readonly string[];
  readonly defaultAddrPoolMaskLength?: number;
}

function addPoolOptions(command: Command): Command {
  return command
    .option("--default-addr-pool <cidr>", "Address pool for new overlay network subnets", collect)
    .option(
      "--default-addr-pool-mask-length <bits>",
      "Prefix length of IPv4 subnets allocated from the pools (default: 24)",
      count,
    );
}

/** Parses the --default-addr-pool options. IPv6 subnets are /64. Throws UsageError or INVALID_PREFIX. */
function poolsOf({ defaultAddrPool = [], defaultAddrPoolMaskLength: length }: PoolOptions): {
  readonly DefaultAddrPools?: AddressPool[];
} {
  const blocks = defaultAddrPool.flatMap((text) => text.split(","));
  const pools = blocks.map((Base) => ({
    Base,
    Size: familyOf(parsePrefix(Base)) === 4 ? (length ?? 24) : 64,
  }));
  if (length !== undefined && blocks.every((block) => block.includes(":")))
    throw new UsageError("--default-addr-pool-mask-length requires an IPv4 --default-addr-pool");
  return pools.length === 0 ? {} : { DefaultAddrPools: pools };
}
