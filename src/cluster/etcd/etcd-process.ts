import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import {
  type Clock,
  type Id,
  inspectProgram,
  isOlder,
  type Jobs,
  messageOf,
  programError,
  programs,
  renameDurably,
  WeftError,
} from "../../core/index.ts";
import { EtcdClient } from "../../core/store/index.ts";
import { lockHolder } from "../../linux/kernel/index.ts";
import { etcdName, type NodeCredentials } from "../certificates/index.ts";

export interface EtcdConfig {
  readonly node: Id;
  /** The URL on which etcd listens for peers. */
  readonly listen: string;
  /** Peer URLs by node ID, including this node. etcd only uses them when it has no data yet. */
  readonly peers: ReadonlyMap<Id, string>;
  /** Cluster token, set only when bootstrapping. It keeps out members of a previous etcd cluster. */
  readonly newCluster?: Id;
  readonly credentials: NodeCredentials;
}

/** etcd requires a port even for a Unix socket, and uses the whole string as a relative file name. */
const socketName = "client:0";
/** Delay before restarting etcd. */
const restartMs = 500;
/** How long etcd must stay up for a start to count as successful. */
const minUptimeMs = 3000;

/** Whether a supported version of etcd is installed. Clusters with multiple managers require it. */
export async function hasEtcd(): Promise<boolean> {
  return (await inspectProgram(programs.etcd)).state === "ok";
}

/**
 * Supervises the local etcd. Its client socket is root-only, and its peer port accepts only the other
 * managers' etcd. Since etcd is crash-safe, it is stopped with SIGKILL, which never blocks on a quorum.
 */
export class EtcdProcess {
  readonly client: EtcdClient;
  readonly #dir: string;
  readonly #clock: Clock;
  readonly #jobs: Jobs;
  #config: EtcdConfig | undefined;
  #supervision: { readonly stop: AbortController; readonly ended: Promise<void> } | undefined;
  #lastMessage = "";

  constructor(dir: string, clock: Clock, jobs: Jobs) {
    this.#dir = dir;
    this.#jobs = jobs;
    this.#clock = clock;
    this.client = new EtcdClient(join(dir, socketName));
  }

  /** etcd's last log message, or the reason it failed to start. */
  get lastMessage(): string {
    return this.#lastMessage;
  }

  /**
   * Starts etcd if needed. Restarts it when the CAs change, because etcd reloads its own certificate but not
   * the CAs.
   */
  async run(config: EtcdConfig): Promise<void> {
    const previous = this.#config?.credentials;
    const trusted = (ca = "") => ca.split("\n").sort().join(); // the order of the CAs does not matter
    if (trusted(previous?.ca) !== trusted(config.credentials.ca)) await this.stop();
    const { certificate, key, ca } = config.credentials;
    if (this.#config === undefined || previous?.certificate !== certificate) {
      mkdirSync(this.#dir, { recursive: true, mode: 0o700 });
      this.#replaceFile("peer.pem", `${certificate}\n${key}`);
      this.#replaceFile("ca.pem", ca);
    }
    this.#config = config;
    const stop = new AbortController();
    this.#supervision ??= { stop, ended: this.#supervise(stop.signal) };
  }

  /** Stops etcd, including one orphaned by a previous daemon. Keeps its data. */
  async stop(): Promise<void> {
    this.#supervision?.stop.abort();
    await this.#supervision?.ended;
    this.#supervision = undefined;
    this.#config = undefined;
    this.client.close();
    const database = join(this.#dir, "data/member/snap/db");
    const orphan = lockHolder(database);
    if (orphan !== undefined) process.kill(orphan, "SIGKILL");
    while (lockHolder(database) !== undefined) await this.#clock.sleep(10);
  }

  /** Stops etcd and deletes its data. */
  async erase(): Promise<void> {
    await this.stop();
    rmSync(this.#dir, { recursive: true, force: true });
  }

  /** Durably saves a cluster backup from before a migration. {@link erase} deletes it too. */
  keepBackup(backup: Uint8Array): void {
    const path = join(this.#dir, "before-migration.backup");
    writeFileSync(`${path}.new`, backup, { mode: 0o600 });
    renameDurably(`${path}.new`, path);
  }

  #replaceFile(name: string, content: string): void {
    const path = join(this.#dir, name);
    writeFileSync(`${path}.new`, content, { mode: 0o600 });
    renameSync(`${path}.new`, path);
  }

  #supervise(signal: AbortSignal): Promise<void> {
    const job = this.#jobs.group(signal, "cluster").add("etcd");
    return job.repeat({ delayMs: restartMs }, async () => {
      const ended = new AbortController();
      this.#clock.sleep(minUptimeMs, ended.signal).then(
        () => job.succeed(),
        () => {}, // etcd exited first
      );
      try {
        if (this.#config !== undefined) await this.#runOnce(this.#config, signal);
      } catch (error) {
        this.#lastMessage = messageOf(error);
      }
      ended.abort();
      throw new WeftError("STORE", `etcd exited: ${this.#lastMessage}`);
    });
  }

  async #runOnce(config: EtcdConfig, signal: AbortSignal): Promise<void> {
    // An outdated etcd still starts, because the cluster may already depend on this member.
    const installed = await inspectProgram(programs.etcd);
    if (installed.state === "missing" || installed.state === "broken")
      throw programError(programs.etcd, installed);
    if (signal.aborted) return;
    rmSync(join(this.#dir, socketName), { force: true }); // a killed etcd leaves its socket
    const child = spawn(installed.path, {
      cwd: this.#dir,
      env: settingsOf(config, installed.version),
      stdio: ["ignore", "ignore", "pipe"],
    });
    createInterface(child.stderr).on("line", (line) => {
      const message = Array.from(line.matchAll(/"(?:msg|error)":"((?:[^"\\]|\\.)*)"/g), ([, text]) => text);
      // Skip etcd's startup warning about auth tokens. weft uses none, and users mistook it for the cause of
      // quorum loss.
      if (message.length > 0 && !line.includes("simple token"))
        this.#lastMessage = explainEtcdError(message.join(": "));
    });
    const kill = () => child.kill("SIGKILL");
    signal.addEventListener("abort", kill);
    await once(child, "close").finally(() => signal.removeEventListener("abort", kill));
    if (child.signalCode !== null && !signal.aborted) this.#lastMessage = `killed by ${child.signalCode}`;
  }
}

/** Explains Raft's error for a member that lost acknowledged entries and needs a full resync. */
export function explainEtcdError(message: string): string {
  if (!/tocommit\(\d+\) is out of range/.test(message)) return message;
  return "this member has lost Raft log entries, possibly after a snapshot restore. On another manager, run weft node demote and then weft node promote for this node";
}

/** Builds the error for a host that can't be in a multi-manager setup because etcd is missing or too old. */
export function etcdMissing(host: string): WeftError {
  const { minimum, neededFor, advice } = programs.etcd;
  return new WeftError(
    "FEATURE_MISSING",
    `${host} is missing etcd ${minimum} or later, which is required for ${neededFor}. ${advice}`,
  );
}

/**
 * Configures etcd through environment variables, because unknown flags are fatal but unknown variables are
 * not (etcd.io/docs/v3.4/op-guide/configuration).
 */
function settingsOf({ node, listen, peers, newCluster }: EtcdConfig, version: string): NodeJS.ProcessEnv {
  // etcd 3.6 dropped this setting's prefix and refuses to start with both names. 3.7 ignores the old one.
  const prefix = isOlder(version, "3.6") ? "ETCD_EXPERIMENTAL" : "ETCD";
  return {
    ETCD_NAME: node,
    ETCD_DATA_DIR: "data",
    ETCD_LISTEN_CLIENT_URLS: `unix://${socketName}`,
    ETCD_ADVERTISE_CLIENT_URLS: `unix://${socketName}`,
    ETCD_LISTEN_PEER_URLS: listen,
    ETCD_INITIAL_ADVERTISE_PEER_URLS: peers.get(node),
    ETCD_INITIAL_CLUSTER: Array.from(peers, ([name, url]) => `${name}=${url}`).join(),
    ETCD_INITIAL_CLUSTER_STATE: newCluster === undefined ? "existing" : "new",
    ETCD_INITIAL_CLUSTER_TOKEN: newCluster,
    ETCD_PEER_CERT_FILE: "peer.pem",
    ETCD_PEER_KEY_FILE: "peer.pem",
    ETCD_PEER_TRUSTED_CA_FILE: "ca.pem",
    ETCD_PEER_CLIENT_CERT_AUTH: "true",
    ETCD_PEER_CERT_ALLOWED_CN: etcdName, // worker certificates share the same CA
    [`${prefix}_PEER_SKIP_CLIENT_SAN_VERIFICATION`]: "true", // a multihomed host may use another source address
    ETCD_PRE_VOTE: "true", // avoids an election when a partitioned member rejoins
    // Deploying a stack, or removing a network with all its addresses, is a single large transaction.
    ETCD_MAX_TXN_OPS: "1000000",
    ETCD_MAX_REQUEST_BYTES: String(128 * 1024 * 1024),
    ETCD_AUTO_COMPACTION_MODE: "revision",
    ETCD_AUTO_COMPACTION_RETENTION: "1000", // commits can be 500 KB, and etcd stops accepting writes at 2 GB
    ETCD_SNAPSHOT_COUNT: "10000", // number of commits kept in memory
    ETCD_UNSUPPORTED_ARCH: process.arch, // required by etcd 3.4 on arm64
    ETCD_LOGGER: "zap",
    ETCD_LOG_LEVEL: "warn",
  };
}
