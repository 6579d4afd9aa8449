import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { hostname, networkInterfaces } from "node:os";
import { addressToBytes, type IpAddress, isIpv4, parseAddress, WeftError } from "../../core/index.ts";
import {
  type Environment,
  type GossipLog,
  type GossipProfile,
  gossipProfiles,
  Keyring,
  Membership,
  openSocketTransport,
  type SocketAddress,
  systemRandom,
  systemTimers,
} from "../../gossip/index.ts";
import { printable } from "../text/printable.ts";
import { type ControlRequest, serveControl } from "./control-socket.ts";
import { databaseLayer } from "./database-layer.ts";
import type { GossipLayer } from "./layer.ts";
import { serfLayer } from "./serf-layer.ts";

/** The options of `weft gossip agent`, as commander parses them. */
export interface AgentOptions {
  readonly bind: string;
  readonly advertise?: string;
  readonly name?: string;
  readonly join?: readonly string[];
  readonly encrypt?: string;
  readonly keyringFile?: string;
  readonly mode: string;
  readonly profile: string;
  readonly label?: string;
  readonly tag?: readonly string[];
  readonly network?: readonly string[];
  readonly entry?: readonly string[];
  readonly reconnectInterval?: string;
  readonly socket: string;
  readonly quiet?: boolean;
}

/** The default port of memberlist (memberlist: config.go). */
const defaultPort = 7946;
/** Limit for announcing that the agent leaves, in ms. */
const leaveTimeout = 10_000;
/** Time in which the announcement can spread, in ms, as in Serf (serf/config.go, LeavePropagateDelay). */
const leavePropagateDelay = 1000;

/** Runs an agent in the foreground. On SIGINT or SIGTERM the agent leaves the cluster and ends. */
export async function runAgent(options: AgentOptions): Promise<void> {
  const bind = parseSocketAddress(options.bind);
  const advertise = advertisedAddress(bind, options.advertise);
  const keyring = keyringOf(options);
  const log = agentLog(options.quiet ?? false);
  const environment: Environment = { timers: systemTimers, random: systemRandom, log, wallClock: Date.now };
  const layer = layerOf(options, environment, keyring);
  const profile = profileOf(options);
  const transport = await openSocketTransport({ bind, advertise });
  const membership = new Membership({
    name: options.name ?? hostname(),
    transport,
    environment,
    profile,
    keyring,
    ...(options.label !== undefined && { label: options.label }),
    delegateVersions: layer.versions,
    delegate: layer.delegate,
    hooks: {
      conflict: ({ name }, { address, port }) =>
        log.warn("another node has the same name", { name, address, port }),
    },
  });
  layer.attach(membership);
  try {
    const control = await serveControl(options.socket, (request) => answer(layer, request));
    try {
      membership.start();
      layer.start();
      log.info("the gossip agent is running", {
        name: membership.self,
        ...membership.socketAddress,
        socket: options.socket,
      });
      if (options.join !== undefined)
        log.info("joined", { nodes: await layer.join(options.join.map(parseSocketAddress)) });
      await terminationSignal();
      await layer.leave(leaveTimeout);
      await new Promise((resolve) => setTimeout(resolve, leavePropagateDelay));
    } finally {
      control.close();
    }
  } finally {
    layer.close();
    await membership.close();
  }
}

async function answer(layer: GossipLayer, request: ControlRequest): Promise<unknown> {
  switch (request.call) {
    case "members":
      return layer.members();
    case "tables":
      return layer.tables();
    case "keys": {
      const key = request.operation === "list" ? new Uint8Array(0) : parseKey(request.key);
      const { members, answered, failures, keys, primaries } = await layer.keys(request.operation, key);
      return {
        Members: members,
        Answered: answered,
        Failures: Object.fromEntries(failures),
        Keys: Object.fromEntries(keys),
        Primaries: Object.fromEntries(primaries),
      };
    }
  }
}

function layerOf(options: AgentOptions, environment: Environment, keyring: Keyring | undefined): GossipLayer {
  const keysChanged = () => {
    if (options.keyringFile !== undefined && keyring !== undefined) saveKeys(options.keyringFile, keyring);
  };
  const init = { environment, tags: tagsOf(options.tag ?? []), keyring, keysChanged };
  if (options.mode === "serf") return serfLayer(init);
  if (options.mode === "networkdb")
    return databaseLayer(init, { networks: options.network ?? [], entries: options.entry ?? [] });
  throw new WeftError("INVALID_OPTION", `invalid --mode ${options.mode}: it must be serf or networkdb`);
}

function profileOf({ profile, reconnectInterval }: AgentOptions): GossipProfile {
  if (profile !== "lan" && profile !== "wan" && profile !== "local")
    throw new WeftError("INVALID_OPTION", `invalid --profile ${profile}: it must be lan, wan or local`);
  const base = gossipProfiles[profile];
  if (reconnectInterval === undefined) return base;
  const seconds = Number(reconnectInterval);
  if (!(seconds >= 0.1 && seconds <= 86_400))
    throw new WeftError(
      "INVALID_OPTION",
      `invalid --reconnect-interval ${reconnectInterval}: it must be from 0.1 to 86400 seconds`,
    );
  return { ...base, reconnectInterval: 1000 * seconds };
}

function tagsOf(tags: readonly string[]): ReadonlyMap<string, string> {
  return new Map(
    tags.map((tag) => {
      const at = tag.indexOf("=");
      if (at <= 0) throw new WeftError("INVALID_OPTION", `invalid --tag ${tag}: it must be NAME=VALUE`);
      return [tag.slice(0, at), tag.slice(at + 1)];
    }),
  );
}

/** Parses ADDRESS, ADDRESS:PORT or [ADDRESS]:PORT. The default port is 7946. Throws INVALID_ADDRESS. */
export function parseSocketAddress(text: string): SocketAddress {
  const match =
    /^(?:\[([^\]]+)\]|([^:]+)|([0-9a-fA-F:.]*:[0-9a-fA-F:.]*:[0-9a-fA-F:.]*))(?::(\d{1,5}))?$/.exec(text);
  const host = match?.[1] ?? match?.[2] ?? match?.[3];
  const port = match?.[4] === undefined ? defaultPort : Number(match[4]);
  if (host === undefined || port > 65_535)
    throw new WeftError(
      "INVALID_ADDRESS",
      `invalid address ${JSON.stringify(text)}: it must be ADDRESS or ADDRESS:PORT`,
    );
  return { address: parseAddress(host), port };
}

/**
 * Returns the address that other nodes use: that of --advertise, or else the address of --bind. If the agent listens on
 * all addresses, returns the first external address of the host.
 */
function advertisedAddress(
  bind: SocketAddress,
  wanted: string | undefined,
): { address: IpAddress; port?: number } {
  if (wanted !== undefined) return parseSocketAddress(wanted);
  if (addressToBytes(bind.address).some((byte) => byte !== 0)) return { address: bind.address };
  const family = isIpv4(bind.address) ? "IPv4" : "IPv6";
  for (const addresses of Object.values(networkInterfaces()))
    for (const { address, internal, family: found } of addresses ?? [])
      if (!internal && found === family && !address.startsWith("fe80:"))
        return { address: parseAddress(address) };
  throw new WeftError("INVALID_ADDRESS", `the host has no external ${family} address: set --advertise`);
}

/** Decodes a key from base64. Throws GOSSIP_KEY. */
function parseKey(text: string): Buffer {
  const key = Buffer.from(text, "base64");
  if (key.toString("base64").replace(/=+$/, "") !== text.replace(/=+$/, ""))
    throw new WeftError("GOSSIP_KEY", "the key must be base64");
  return key;
}

/**
 * Returns the keyring of --keyring-file if the file exists, and otherwise a keyring with the key of --encrypt. The file
 * has Serf's format: a JSON list of keys in base64, the primary key first.
 */
function keyringOf({ encrypt, keyringFile }: AgentOptions): Keyring | undefined {
  if (keyringFile !== undefined && existsSync(keyringFile)) {
    const keys: unknown = JSON.parse(readFileSync(keyringFile, "utf8"));
    if (!Array.isArray(keys) || !keys.every((key) => typeof key === "string"))
      throw new WeftError(
        "GOSSIP_KEY",
        `invalid keyring file ${keyringFile}: it must be a JSON list of keys in base64`,
      );
    return new Keyring(keys.map(parseKey));
  }
  if (encrypt === undefined) return undefined;
  const keyring = new Keyring([parseKey(encrypt)]);
  if (keyringFile !== undefined) saveKeys(keyringFile, keyring);
  return keyring;
}

function saveKeys(file: string, keyring: Keyring): void {
  const keys = keyring.keys.map((key) => Buffer.from(key).toString("base64"));
  writeFileSync(`${file}.new`, `${JSON.stringify(keys, undefined, 2)}\n`, { mode: 0o600 });
  renameSync(`${file}.new`, file);
}

function agentLog(quiet: boolean): GossipLog {
  const line = (level: string) => (message: string, details: Readonly<Record<string, string | number>>) => {
    const fields = Object.entries(details).map(([name, value]) => `${name}=${fieldText(String(value))}`);
    const text = printable([message, ...fields].join(" "));
    process.stderr.write(`${new Date().toISOString()} [${level}] ${text}\n`);
  };
  return { warn: line("WARN"), info: quiet ? () => {} : line("INFO") };
}

/** Quotes a text that could be mistaken for several fields. */
function fieldText(text: string): string {
  return /^[^\s"=]+$/.test(text) ? text : JSON.stringify(text);
}

/** Resolves on the first SIGINT or SIGTERM. The next signal ends the process at once. */
function terminationSignal(): Promise<void> {
  return new Promise((resolve) => {
    for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => resolve());
  });
}
