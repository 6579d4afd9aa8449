import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { type Clock, type Id, type Jobs, messageOf, WeftError } from "../../core/index.ts";
import { lockHolder } from "../../kernel/index.ts";
import { findProgram } from "../../runtime/index.ts";
import { EtcdClient } from "../../store/index.ts";
import { etcdName, type NodeCredentials } from "../identity/index.ts";

/** How this host's etcd takes part in the managers' etcd cluster. */
export interface EtcdConfig {
  readonly node: Id;
  /** Where etcd listens for the other members, as a URL. */
  readonly listen: string;
  /** The URLs of all members by their nodes, this node included. etcd needs them only until it has data. */
  readonly peers: ReadonlyMap<Id, string>;
  /** Set for the first start of the first member. It keeps the members of an earlier etcd cluster out. */
  readonly newCluster?: Id;
  readonly credentials: NodeCredentials;
}

/** etcd wants a port even for a Unix socket, and takes the whole text as a file name in its working directory. */
const socketName = "client:0";
/** The pause before etcd starts again, in ms. */
const restartMs = 500;
/** After this time, in ms, a start of etcd counts as a success. */
const startedMs = 3000;

/** Whether this host has the program that a cluster with several managers needs. */
export function hasEtcd(): boolean {
  return findProgram("etcd") !== undefined;
}

/**
 * Keeps this host's etcd running. Only root can reach its client socket, and only the other managers' etcd can reach its peer port.
 * etcd is made to survive crashes, so weft ends it with SIGKILL and never waits for a quorum.
 */
export class EtcdProcess {
  readonly client: EtcdClient;
  readonly #folder: string;
  readonly #clock: Clock;
  readonly #jobs: Jobs;
  #config: EtcdConfig | undefined;
  #supervision: { readonly stop: AbortController; readonly ended: Promise<void> } | undefined;
  #lastWords = "";

  constructor(folder: string, clock: Clock, jobs: Jobs) {
    this.#folder = folder;
    this.#jobs = jobs;
    this.#clock = clock;
    this.client = new EtcdClient(join(folder, socketName));
  }

  /** The last line that etcd has logged, or why it could not start. */
  get lastWords(): string {
    return this.#lastWords;
  }

  /** Starts etcd unless it runs. etcd reads its own certificate for each connection, but has to restart for other CAs. */
  async run(config: EtcdConfig): Promise<void> {
    const former = this.#config?.credentials;
    const trusted = (ca = "") => ca.split("\n").sort().join(); // the order of the CAs does not matter
    if (trusted(former?.ca) !== trusted(config.credentials.ca)) await this.stop();
    const { certificate, key, ca } = config.credentials;
    if (this.#config === undefined || former?.certificate !== certificate) {
      mkdirSync(this.#folder, { recursive: true, mode: 0o700 });
      this.#replaceFile("peer.pem", `${certificate}\n${key}`);
      this.#replaceFile("ca.pem", ca);
    }
    this.#config = config;
    const stop = new AbortController();
    this.#supervision ??= { stop, ended: this.#supervise(stop.signal) };
  }

  /** Ends etcd, also an etcd that has outlived an earlier daemon. Its data stays. */
  async stop(): Promise<void> {
    this.#supervision?.stop.abort();
    await this.#supervision?.ended;
    this.#supervision = undefined;
    this.#config = undefined;
    this.client.close();
    const database = join(this.#folder, "data/member/snap/db");
    const orphan = lockHolder(database);
    if (orphan !== undefined) process.kill(orphan, "SIGKILL");
    while (lockHolder(database) !== undefined) await this.#clock.sleep(10);
  }

  /** Ends etcd and deletes its data. */
  async erase(): Promise<void> {
    await this.stop();
    rmSync(this.#folder, { recursive: true, force: true });
  }

  #replaceFile(name: string, content: string): void {
    const path = join(this.#folder, name);
    writeFileSync(`${path}.new`, content, { mode: 0o600 });
    renameSync(`${path}.new`, path);
  }

  #supervise(signal: AbortSignal): Promise<void> {
    const job = this.#jobs.group(signal, "cluster").add("etcd");
    return job.repeat({ pauseMs: restartMs }, async () => {
      const ended = new AbortController();
      this.#clock.sleep(startedMs, ended.signal).then(
        () => job.succeed(),
        () => {}, // etcd has ended before
      );
      try {
        if (this.#config !== undefined) await this.#runOnce(this.#config, signal);
      } catch (error) {
        this.#lastWords = messageOf(error);
      }
      ended.abort();
      throw new WeftError("STORE", `etcd has ended: ${this.#lastWords}`);
    });
  }

  async #runOnce(config: EtcdConfig, signal: AbortSignal): Promise<void> {
    const program = findProgram("etcd");
    if (program === undefined) throw etcdMissing("this host");
    rmSync(join(this.#folder, socketName), { force: true }); // a killed etcd leaves its socket
    const child = spawn(program, {
      cwd: this.#folder,
      env: settingsOf(config),
      stdio: ["ignore", "ignore", "pipe"],
    });
    createInterface(child.stderr).on("line", (line) => {
      const words = Array.from(line.matchAll(/"(?:msg|error)":"((?:[^"\\]|\\.)*)"/g), ([, text]) => text);
      // etcd warns of its tokens at each start, although weft uses none. Users took that for the cause of a lost quorum.
      if (words.length > 0 && !line.includes("simple token")) this.#lastWords = withAdvice(words.join(": "));
    });
    const kill = () => child.kill("SIGKILL");
    signal.addEventListener("abort", kill);
    await once(child, "close").finally(() => signal.removeEventListener("abort", kill));
  }
}

/** Raft refuses a member that has lost entries which it had confirmed. The member has to get all records anew. */
export function withAdvice(words: string): string {
  if (!/tocommit\(\d+\) is out of range/.test(words)) return words;
  return "its data is older than the others know it, as after a snapshot: on another manager, run weft node demote for this node, and then weft node promote";
}

/** The error for a host that cannot be one of several managers. */
export function etcdMissing(host: string): WeftError {
  return new WeftError(
    "FEATURE_MISSING",
    `several managers need etcd, and ${host} has no etcd or an older weft: install it there, on Debian by \`apt-get install etcd-server\``,
  );
}

/** Returns etcd's settings as variables (etcd.io/docs/v3.4/op-guide/configuration). An unknown option would end etcd, a variable does not. */
function settingsOf({ node, listen, peers, newCluster }: EtcdConfig): NodeJS.ProcessEnv {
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
    ETCD_PEER_CERT_ALLOWED_CN: etcdName, // workers have certificates of the same CA
    ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION: "true", // a host may connect from another of its addresses
    ETCD_PRE_VOTE: "true", // a member that returns after a cut causes no election
    // A stack, or the removal of a network with all its addresses, is one transaction.
    ETCD_MAX_TXN_OPS: "1000000",
    ETCD_MAX_REQUEST_BYTES: String(128 * 1024 * 1024),
    ETCD_AUTO_COMPACTION_MODE: "revision",
    ETCD_AUTO_COMPACTION_RETENTION: "1000", // a commit may have half a megabyte, and etcd takes no more writes at 2 GB
    ETCD_SNAPSHOT_COUNT: "10000", // etcd keeps so many commits in memory
    ETCD_UNSUPPORTED_ARCH: process.arch, // etcd 3.4 starts on arm64 only with this
    ETCD_LOGGER: "zap",
    ETCD_LOG_LEVEL: "warn",
  };
}
