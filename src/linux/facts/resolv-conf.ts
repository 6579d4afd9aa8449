import { type FSWatcher, realpathSync, watch } from "node:fs";
import { dirname } from "node:path";
import { compact, type IpAddress, parseAddress, tryRead, unlessError } from "../../core/index.ts";

export interface NameServer {
  readonly address: IpAddress;
  /** The zone ID of a link-local address: `eth0` in `fe80::1%eth0`. */
  readonly zone?: string;
}

/** A parsed resolv.conf file; see resolv.conf(5). */
export interface ResolvConf {
  /** In file order. Entries that aren't IP addresses are skipped. */
  readonly nameservers: readonly NameServer[];
  /** From the last `search` or `domain` line. */
  readonly search: readonly string[];
  /** From all `options` lines. */
  readonly options: readonly string[];
}

/** Caches the last result, since startup parses the same file for up to a thousand containers. */
let last: { readonly text: string; readonly parsed: ResolvConf } | undefined;

/** Parses a resolv.conf file, ignoring invalid lines as libc does. */
export function parseResolvConf(text: string): ResolvConf {
  if (last?.text !== text) last = { text, parsed: parse(text) };
  return last.parsed;
}

/** Returns the value of the `ndots` option, or undefined if it isn't set. */
export function ndotsOf(options: readonly string[]): number | undefined {
  const option = options.findLast((one) => /^ndots:[0-9]+$/.test(one));
  return option === undefined ? undefined : Number(option.slice("ndots:".length));
}

function parse(text: string): ResolvConf {
  const nameservers: NameServer[] = [];
  let search: readonly string[] = [];
  const options: string[] = [];
  for (const line of text.split("\n")) {
    if (/^[#;]/.test(line)) continue;
    const [keyword, ...values] = line.split(/[ \t\r]+/).filter((word) => word !== "");
    if (keyword === "nameserver") nameservers.push(...parseNameServer(values[0]));
    else if (keyword === "search") search = values;
    else if (keyword === "domain") search = values.slice(0, 1);
    else if (keyword === "options") options.push(...values);
  }
  return { nameservers, search, options };
}

function parseNameServer(text: string | undefined): NameServer[] {
  const [host = "", zone] = (text ?? "").split("%", 2);
  const address = unlessError("INVALID_ADDRESS", () => parseAddress(host));
  return address === undefined ? [] : [compact({ address, zone })];
}

/** Debounce delay before reading the file, since many tools write it in several steps. */
const debounceMs = 50;

export interface ResolvConfWatcherInit {
  /** The files that may list the host's name servers. */
  readonly paths: readonly string[];
  readonly read: () => string;
  readonly listener: (text: string) => void;
}

/**
 * Calls `listener` when the host's resolv.conf changes. Watches directories rather than files, because most
 * tools replace the file. For a symlink, also watches the target's directory. Doesn't keep the process alive.
 */
export class ResolvConfWatcher {
  readonly #init: ResolvConfWatcherInit;
  #watchers = new Map<string, FSWatcher>();
  #timer: NodeJS.Timeout | undefined;
  #text = "";

  constructor(init: ResolvConfWatcherInit) {
    this.#init = init;
    this.#watchDirs();
    this.#text = this.#readOrKeep();
  }

  close(): void {
    clearTimeout(this.#timer);
    for (const watcher of this.#watchers.values()) watcher.close();
    this.#watchers.clear();
  }

  #watchDirs(): void {
    const dirs = new Set(this.#init.paths.flatMap((path) => [dirname(path), ...realDir(path)]));
    for (const [dir, watcher] of this.#watchers) {
      if (dirs.has(dir)) continue;
      watcher.close();
      this.#watchers.delete(dir);
    }
    for (const dir of dirs) if (!this.#watchers.has(dir)) this.#watch(dir);
  }

  #watch(dir: string): void {
    try {
      const watcher = watch(dir, { persistent: false }, () => this.#onChange());
      watcher.on("error", () => this.#watchers.delete(dir)); // directory removed
      this.#watchers.set(dir, watcher);
    } catch {
      // The directory doesn't exist on this host.
    }
  }

  #onChange(): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#check(), debounceMs).unref();
  }

  #check(): void {
    this.#watchDirs(); // the symlink target may have changed
    const text = this.#readOrKeep();
    if (text === this.#text) return;
    this.#text = text;
    this.#init.listener(text);
  }

  /** Returns the previous contents if the file can't be read, for example due to a symlink loop. */
  #readOrKeep(): string {
    return tryRead(this.#init.read) ?? this.#text;
  }
}

function realDir(path: string): readonly string[] {
  return tryRead(() => [dirname(realpathSync(path))]) ?? [];
}
