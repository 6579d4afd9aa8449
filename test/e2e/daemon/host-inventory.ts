import assert from "node:assert/strict";
import { existsSync, readdirSync } from "node:fs";
import os from "node:os";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import type { Container } from "../../../src/api/index.ts";
import { inNetnsAt, isNetns } from "../../../src/linux/kernel/netns.ts";
import { linksIn } from "../test-host.ts";
import { until } from "../until.ts";
import { startTicksOf } from "./daemon-processes.ts";
import type { TestDaemon } from "./test-daemon.ts";

/** The networks and containers that the daemon reports through its API. */
export interface HostInventory {
  /** The number of networks that have a bridge on the host, including the default network. */
  readonly networks: number;
  readonly sandboxes: readonly Container[];
}

export async function inventoryOf({ client }: TestDaemon): Promise<HostInventory> {
  const networks = await client.networks();
  const listed = await client.containers({ all: true });
  return {
    networks: networks.filter(({ Driver }) => Driver === "bridge").length,
    sandboxes: await mapInBatches(listed, ({ Id }) => client.container(Id)),
  };
}

/** Stays well below the daemon's limit of 1,024 connections. */
const batchSize = 100;

async function mapInBatches<T, Result>(
  items: readonly T[],
  fetch: (item: T) => Promise<Result>,
): Promise<readonly Result[]> {
  const results: Result[] = [];
  for (let at = 0; at < items.length; at += batchSize)
    results.push(...(await Promise.all(items.slice(at, at + batchSize).map(fetch))));
  return results;
}

/** Asserts, independently of weft, that the host has exactly the resources the daemon reports. */
export async function assertHostMatches(
  daemon: TestDaemon,
  { networks, sandboxes }: HostInventory,
): Promise<void> {
  const open = sandboxes.filter(({ SandboxKey }) => SandboxKey !== "");
  const endpoints = open.flatMap(({ Networks }) => Object.values(Networks));
  const namespaces = join(daemon.root, "run/netns");
  const expected = {
    links: 1 + networks + endpoints.length, // 1 for lo
    namespaces: open.map(({ SandboxKey }) => SandboxKey).sort(),
  };
  const actual = () => ({
    // Ignore up0 and up1, which the tests create themselves.
    links: linksIn(daemon.netns).filter((link) => !link.startsWith("up")).length,
    namespaces: entries(namespaces)
      .map((name) => namespaceAt(join(namespaces, name)))
      .sort(),
  });
  // Resources are removed asynchronously.
  const differs = () => JSON.stringify(actual()) !== JSON.stringify(expected);
  if (differs())
    await until("removed networks and containers are cleaned up", () => !differs()).catch(() => {});
  assert.deepEqual(actual(), expected);
  for (const sandbox of open) assertAddresses(sandbox);
  assertUnique(
    "address",
    endpoints.flatMap(({ NetworkID, IPAddress, GlobalIPv6Address }) =>
      [IPAddress, GlobalIPv6Address].filter((one) => one !== "").map((one) => `${NetworkID} ${one}`),
    ),
  );
  assertPorts(daemon, sandboxes);
  await assertProcesses(daemon, sandboxes);
  assertFiles(daemon, sandboxes, open);
}

/** Asserts that the container's namespace has the reported addresses on the reported interfaces. */
function assertAddresses({ Name, SandboxKey, Networks }: Container): void {
  const found = inNetnsAt(SandboxKey, () => os.networkInterfaces());
  const actual = Object.entries(found).flatMap(([link, addresses = []]) =>
    addresses
      .filter(({ address, internal }) => !internal && !address.startsWith("fe80:"))
      .map(({ address }) => `${link} ${address}`),
  );
  const reported = Object.values(Networks).flatMap(({ Interface, IPAddress, GlobalIPv6Address }) =>
    [IPAddress, GlobalIPv6Address].filter((one) => one !== "").map((one) => `${Interface} ${one}`),
  );
  assert.deepEqual(actual.sort(), reported.sort(), `the addresses of ${Name}`);
}

function assertPorts({ netns }: TestDaemon, sandboxes: readonly Container[]): void {
  const reported = sandboxes.flatMap(({ Ports }) =>
    Object.entries(Ports).flatMap(([port, bindings]) =>
      bindings.map(({ HostIp, HostPort }) => `${port.slice(port.indexOf("/") + 1)} ${HostIp} ${HostPort}`),
    ),
  );
  assertUnique("port", reported);
  const expected = new Set(reported.map((one) => one.replace(/ .* /, " ")));
  // The `reserved` nftables set lists each published port once, even if it is bound to several IPs.
  const elements = elementsOf(netns.exec("nft", "-j", "list", "table", "inet", "weft"), "reserved");
  assert.deepEqual(elements.toSorted(), [...expected].toSorted(), "the published ports in nftables");
}

/** Returns the elements of an nftables set as strings, e.g. `tcp 8080`. */
function elementsOf(json: string, name: string): readonly string[] {
  const { nftables } = JSON.parse(json) as {
    readonly nftables: readonly {
      readonly set?: { readonly name: string; readonly elem?: readonly unknown[] };
    }[];
  }; // see libnftables-json(5)
  const elements = nftables.flatMap(({ set }) => (set?.name === name ? (set.elem ?? []) : []));
  return elements.map((element) => {
    const { concat } = element as { readonly concat: readonly (string | number)[] }; // proto, port
    return concat.join(" ");
  });
}

/** Asserts that each running container has one process and one conmon, with no stray processes. */
async function assertProcesses(daemon: TestDaemon, sandboxes: readonly Container[]): Promise<void> {
  const reported = sandboxes.filter(({ State }) => State.Running);
  const pids = new Set(reported.map(({ State }) => State.Pid));
  const running = () =>
    daemon.processes().filter(({ pid }) => pid !== daemon.pid && startTicksOf(pid) !== undefined);
  const monitored = (what: string) => /conmon .* --cid (\w+) /.exec(what)?.[1];
  const ids = reported.map(({ Id }) => Id).sort();
  const found = () => {
    const others = running().filter(({ pid }) => !pids.has(pid));
    return {
      monitors: others.flatMap(({ what }) => monitored(what) ?? []).sort(),
      others: others.filter(({ what }) => monitored(what) === undefined).map(({ what }) => what),
      commands: running().length - others.length,
    };
  };
  const expected = { monitors: ids, others: [], commands: reported.length };
  // Processes that were just killed may still exist.
  await until("stray processes have exited", () => isDeepStrictEqual(found(), expected)).catch(() => {});
  assert.deepEqual(found(), expected);
}

function assertFiles({ root, run }: TestDaemon, all: readonly Container[], open: readonly Container[]): void {
  const dirs = entries(join(root, "files"));
  // Killing the daemon during cleanup can leave an empty directory behind.
  const full = dirs.filter((name) => entries(join(root, "files", name)).length > 0);
  assert.equal(full.length, open.length);
  const known = new Set(all.map(({ Id }) => Id));
  const containers = [...entries(join(root, "containers")), ...entries(join(root, "run/begun"))];
  assert.deepEqual(
    containers.filter((id) => !known.has(id)),
    [],
  );
  assert.deepEqual(entries(run), ["discovery", "read.sock", "weft.sock"]);
}

function assertUnique(what: string, values: readonly string[]): void {
  const duplicates = values.filter((value, i) => values.indexOf(value) !== i);
  assert.deepEqual(duplicates, [], `no ${what} is used twice`);
}

/** Returns `path`. If it is not a network namespace, adds a note that makes the comparison fail. */
function namespaceAt(path: string): string {
  return isNetns(path) ? path : `${path}, which is not a namespace`;
}

function entries(dir: string): readonly string[] {
  return existsSync(dir) ? readdirSync(dir) : [];
}
