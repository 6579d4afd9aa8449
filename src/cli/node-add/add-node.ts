import { WeftClient } from "../../api/client/index.ts";
import type { Node, NodeRole } from "../../api/index.ts";
import { isShared } from "../../api/status/index.ts";
import { isWeftError, shortId, systemClock, WeftError, waitUntil } from "../../core/index.ts";
import { switchToHost, updateContext } from "../contexts/context-file.ts";
import { rememberNodeAddress } from "../contexts/node-addresses.ts";
import type { CliContext } from "../framework/context.ts";
import { type SshAddress, sshAddressText, sshLine } from "../ssh/ssh-address.ts";
import { type HostMembership, inspectHost } from "./inspect-host.ts";
import { type InstallOptions, installWeft, step } from "./install-weft.ts";
import { publicAddress } from "./public-address.ts";
import { RootShell } from "./root-shell.ts";

/** Options for `weft node add`. */
export interface AddOptions extends InstallOptions {
  /** `first` creates a new cluster. Other roles join the selected daemon's cluster. */
  readonly role: "first" | NodeRole;
  readonly wireguardPort: number | undefined;
  readonly advertiseAddr: string | undefined;
}

/**
 * Installs and starts weft on a host, adds it to the cluster, and returns the node. Every step is idempotent,
 * so rerunning resumes after a failure. Throws HOST_SETUP, SSH_FAILED, or an error from either daemon.
 */
export async function addNode(context: CliContext, address: SshAddress, options: AddOptions): Promise<Node> {
  const { role } = options;
  const nodes = role === "first" ? undefined : await nodesOfCluster(context);
  const shell = new RootShell(address, context.environment);
  using cleanup = new DisposableStack();
  cleanup.defer(() => shell.close());
  await shell.login();
  const host = await step(context, shell, "inspecting", () => inspectHost(shell));
  checkMembership(address, host.membership, nodes);
  const wireguard = nodes?.some(({ Wireguard }) => Wireguard !== undefined) ?? options.wireguard;
  await installWeft(context, shell, host, { ...options, wireguard, isManager: role !== "worker" });

  const connection = shell.connectToDaemon();
  const daemon = new WeftClient({ name: sshAddressText(address), connect: () => connection.connect() });
  const { NodeId, NodeRole } = await daemon.info(); // the daemon may have been down during inspection
  checkMembership(address, { NodeId, NodeRole }, nodes);
  if (NodeId === undefined) checkPreviousNode(host.hostname, nodes ?? []);
  await printFindings(context, daemon, address);
  if (NodeId !== undefined) await warnUnusedOptions(context, address, options);
  const reached = { ...address, usesSudo: host.usesSudo };
  if (role === "first") {
    if (NodeId === undefined)
      await step(context, shell, "creating the cluster", () =>
        createCluster(context, daemon, address, options),
      );
    else if (options.wireguard !== undefined) await requireWireguard(daemon, address, options.wireguard);
    await switchContext(context, reached);
    if (NodeId === undefined) forgetPreviousCluster(context, reached);
    return await readyNode(daemon, "self");
  }
  const id =
    NodeId ??
    (await step(context, shell, "joining the cluster", () => join(context, daemon, address, role, options)));
  const node = await readyNode(context.client, id);
  // Commands fail over to this address, so a worker must not get away with reporting a manager's ID.
  if (node.Role === "worker" || role === "manager" || (await knowsManagerToken(context, daemon)))
    rememberNodeAddress(context, id, reached);
  else
    await context.printWarnings([
      `${address.host} could not prove that it is manager ${node.Hostname}, so its SSH address was not saved`,
    ]);
  if (role !== "manager" || node.Role === role) return node;
  // The host reports its own ID, but gains nothing by lying: as a new node, it would get a manager's join token.
  await step(context, shell, `promoting node ${node.Hostname}`, () =>
    context.client.updateNode(id, { Role: role }),
  );
  return readyNode(context.client, id);
}

/** Points later commands at a new cluster, so that the next `weft node add` doesn't join a different one. */
async function switchContext(context: CliContext, manager: SshAddress): Promise<void> {
  if (context.daemon.isOverridden) return;
  const previous = context.daemon.contextName;
  const name = switchToHost(context.environment.env, sshAddressText(manager), manager.host);
  if (name !== previous)
    await context.print(
      `Current context is now "${name}". To switch back, run weft context use ${previous}\n`,
    );
}

/** The context would otherwise reject the new cluster on its host as a reused address. */
function forgetPreviousCluster({ daemon, environment }: CliContext, manager: SshAddress): void {
  const current = { Name: daemon.contextName, Host: sshAddressText(manager) };
  updateContext(environment.env, current, (saved) => ({ ...saved, Cluster: undefined }));
}

/** Only managers have this token. Returns false if either daemon can't provide it. */
function knowsManagerToken({ client }: CliContext, daemon: WeftClient): Promise<boolean> {
  return Promise.all([client.joinToken({ role: "manager" }), daemon.joinToken({ role: "manager" })]).then(
    ([ours, theirs]) => ours.Token === theirs.Token,
    (error: unknown) => (isWeftError(error) ? false : Promise.reject(error)),
  );
}

/** Lists the cluster's nodes. Runs before installation, to fail early if there is no cluster to join. */
async function nodesOfCluster({ client, isRemote }: CliContext): Promise<readonly Node[]> {
  try {
    return await client.nodes();
  } catch (cause) {
    if (!isRemote && isWeftError(cause, "DAEMON_FORBIDDEN"))
      throw new WeftError(cause.code, `${cause.message}. To create a new cluster instead, use --init`, {
        cause,
      });
    const isMissing =
      isWeftError(cause, "NOT_IN_CLUSTER") || (!isRemote && isWeftError(cause, "DAEMON_UNREACHABLE"));
    if (!isMissing) throw cause;
    const message =
      "no cluster to join. Use --init to create one, or select a manager with `weft context use`";
    throw new WeftError("NOT_IN_CLUSTER", message, { cause });
  }
}

/**
 * Throws if the host is in another cluster. With --init, `nodes` is undefined and the host may already be a
 * manager.
 */
function checkMembership(
  address: SshAddress,
  { NodeId, NodeRole }: HostMembership,
  nodes: readonly Node[] | undefined,
): void {
  const isOurs = nodes === undefined ? NodeRole === "manager" : nodes.some(({ Id }) => Id === NodeId);
  if (NodeId === undefined || isOurs) return;
  const what =
    nodes === undefined
      ? "is already a worker in a cluster"
      : "belongs to another cluster, or was removed from this one";
  const line = sshLine(address, ["weft", "cluster", "leave", "--force"]);
  throw new WeftError(
    "IN_CLUSTER",
    `${address.host} ${what}. To leave that cluster, run \`${line}\` as root`,
  );
}

/**
 * Throws if a host that is about to join seems to replace a failed node. That node would keep the hostname,
 * and etcd admits no new manager until a failed one is removed.
 */
function checkPreviousNode(hostname: string, nodes: readonly Node[]): void {
  const previous = nodes.find(({ Hostname, Status }) => Hostname === hostname && Status === "down");
  if (previous === undefined) return;
  const id = shortId(previous.Id);
  const demote = previous.Role === "manager" ? `weft node demote ${id} && ` : "";
  throw new WeftError(
    "HOST_SETUP",
    `the cluster already has a node named ${hostname}, which is down. If this host replaces it, run \`${demote}weft node rm ${id}\` and try again. Otherwise, change this host's hostname`,
  );
}

function warnUnusedOptions(
  context: CliContext,
  address: SshAddress,
  { advertiseAddr, wireguardPort }: AddOptions,
): Promise<void> {
  const args = [
    ...(advertiseAddr === undefined ? [] : ["--advertise-addr", advertiseAddr]),
    ...(wireguardPort === undefined ? [] : ["--wireguard-port", String(wireguardPort)]),
  ];
  const line = sshLine(address, ["weft", "cluster", "join", ...args, "MANAGER"]);
  return context.printWarnings(
    args.length === 0
      ? []
      : [
          `${address.host} is already in the cluster, so its addresses were not changed. To change them, run \`${line}\``,
        ],
  );
}

/** Prints doctor warnings, skipping cluster checks because membership is about to change. */
async function printFindings(context: CliContext, daemon: WeftClient, { host }: SshAddress): Promise<void> {
  const findings = (await daemon.doctor()).filter(
    ({ Code, Level }) => (Level === "problem" || Level === "warning") && !isShared(Code),
  );
  await context.printWarnings(
    findings.map(({ Check, Found, Advice }) => `${host}: ${Check}: ${Found}${Advice && ` (${Advice})`}`),
  );
}

async function createCluster(
  context: CliContext,
  daemon: WeftClient,
  address: SshAddress,
  { wireguard, wireguardPort, advertiseAddr }: AddOptions,
): Promise<void> {
  // Without WireGuard, the address must be on a local interface, so let the daemon choose it.
  const AdvertiseAddr =
    advertiseAddr ?? (wireguard !== false ? await publicAddress(address, context.environment) : undefined);
  const { Warnings = [] } = await daemon.initCluster({
    AdvertiseAddr,
    Wireguard: wireguard,
    WireguardPort: wireguardPort,
  });
  await context.printWarnings(Warnings);
}

async function requireWireguard(manager: WeftClient, address: SshAddress, isOn: boolean): Promise<void> {
  if (isOn === ((await readyNode(manager, "self")).Wireguard !== undefined)) return;
  const flag = isOn ? "--wireguard" : "--wireguard=false";
  const line = sshLine(address, ["weft", "cluster", "update", flag]);
  throw new WeftError(
    "IN_CLUSTER",
    `${address.host} already has a cluster ${isOn ? "without" : "with"} WireGuard. Omit ${flag}, or convert the cluster with \`${line}\``,
  );
}

/** Joins with a single-use token that never appears in argv or on disk. Returns the new node's ID. */
async function join(
  context: CliContext,
  daemon: WeftClient,
  address: SshAddress,
  role: NodeRole,
  { advertiseAddr, wireguardPort }: AddOptions,
): Promise<string> {
  // A manager needs a public address, because joining hosts contact it before they have a WireGuard tunnel.
  // Worker addresses are auto-detected.
  const needsAddress = role === "manager" && (await context.client.cluster()).WireguardSubnet !== undefined;
  const AdvertiseAddr =
    advertiseAddr ?? (needsAddress ? await publicAddress(address, context.environment) : undefined);
  const joinToken = await context.client.joinToken({ role, ttl: 5 * 60 });
  const { NodeId, Warnings = [] } = await daemon.joinCluster({
    ...joinToken,
    AdvertiseAddr,
    WireguardPort: wireguardPort,
  });
  await context.printWarnings(Warnings);
  return NodeId;
}

/**
 * Waits up to 30 s for the node to be ready, then returns it either way. Tolerates NO_QUORUM, since an
 * upgrade may have just restarted the manager.
 */
async function readyNode(manager: WeftClient, id: string): Promise<Node> {
  const isReady = () =>
    manager.node(id).then(
      ({ Status }) => Status === "ready",
      (error: unknown) => !isWeftError(error, "NO_QUORUM"), // the request below throws it again
    );
  await waitUntil(systemClock, { timeoutMs: 30_000, intervalMs: 250 }, isReady);
  return manager.node(id);
}
