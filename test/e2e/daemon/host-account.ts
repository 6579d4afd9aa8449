import assert from "node:assert/strict";
import { existsSync, readdirSync } from "node:fs";
import os from "node:os";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import type { Container } from "../../../src/api/index.ts";
import { inNetnsAt, isNetns } from "../../../src/kernel/netns.ts";
import { linksIn } from "../test-host.ts";
import { until } from "../until.ts";
import { startTicksOf } from "./process-traces.ts";
import type { TestDaemon } from "./test-daemon.ts";

/** The countable parts of a daemon's state, as a client sees them. */
export interface Account {
  /** The networks with a link of their own on the host, including `bridge`. */
  readonly networks: number;
  readonly sandboxes: readonly Container[];
}

/** Reads the daemon's description of its networks and sandboxes. */
export async function accountOf({ client }: TestDaemon): Promise<Account> {
  const networks = await client.networks();
  const listed = await client.containers({ all: true });
  return {
    networks: networks.filter(({ Driver }) => Driver === "bridge").length,
    sandboxes: await askEach(listed, ({ Id }) => client.container(Id)),
  };
}

/** A daemon accepts 1,024 connections. */
const atOnce = 100;

async function askEach<T, Answer>(
  items: readonly T[],
  ask: (item: T) => Promise<Answer>,
): Promise<readonly Answer[]> {
  const answers: Answer[] = [];
  for (let at = 0; at < items.length; at += atOnce)
    answers.push(...(await Promise.all(items.slice(at, at + atOnce).map(ask))));
  return answers;
}

/** Checks without weft that the host has each thing that the daemon describes, once, and nothing else. */
export async function assertHostHolds(daemon: TestDaemon, { networks, sandboxes }: Account): Promise<void> {
  const open = sandboxes.filter(({ SandboxKey }) => SandboxKey !== "");
  const endpoints = open.flatMap(({ Networks }) => Object.values(Networks));
  const namespaces = join(daemon.root, "run/netns");
  const wanted = {
    links: 1 + networks + endpoints.length, // one is lo
    namespaces: open.map(({ SandboxKey }) => SandboxKey).sort(),
  };
  const held = () => ({
    // The tests' own links are called up0 and up1.
    links: linksIn(daemon.netns).filter((link) => !link.startsWith("up")).length,
    namespaces: entries(namespaces)
      .map((name) => namespaceAt(join(namespaces, name)))
      .sort(),
  });
  // Removed things disappear in the background.
  const differs = () => JSON.stringify(held()) !== JSON.stringify(wanted);
  if (differs()) await until("removed networks and sandboxes are gone", () => !differs()).catch(() => {});
  assert.deepEqual(held(), wanted);
  for (const sandbox of open) assertAddresses(sandbox);
  assertOnce(
    "address",
    endpoints.flatMap(({ NetworkID, IPAddress, GlobalIPv6Address }) =>
      [IPAddress, GlobalIPv6Address].filter((one) => one !== "").map((one) => `${NetworkID} ${one}`),
    ),
  );
  assertPorts(daemon, sandboxes);
  await assertProcesses(daemon, sandboxes);
  assertFiles(daemon, sandboxes, open);
}

/** Checks that a sandbox's namespace has the addresses that the daemon describes, on the right links. */
function assertAddresses({ Name, SandboxKey, Networks }: Container): void {
  const found = inNetnsAt(SandboxKey, () => os.networkInterfaces());
  const has = Object.entries(found).flatMap(([link, addresses = []]) =>
    addresses
      .filter(({ address, internal }) => !internal && !address.startsWith("fe80:"))
      .map(({ address }) => `${link} ${address}`),
  );
  const told = Object.values(Networks).flatMap(({ Interface, IPAddress, GlobalIPv6Address }) =>
    [IPAddress, GlobalIPv6Address].filter((one) => one !== "").map((one) => `${Interface} ${one}`),
  );
  assert.deepEqual(has.sort(), told.sort(), `the addresses of ${Name}`);
}

function assertPorts({ netns }: TestDaemon, sandboxes: readonly Container[]): void {
  const told = sandboxes.flatMap(({ Ports }) =>
    Object.entries(Ports).flatMap(([port, bindings]) =>
      bindings.map(({ HostIp, HostPort }) => `${port.slice(port.indexOf("/") + 1)} ${HostIp} ${HostPort}`),
    ),
  );
  assertOnce("port", told);
  const wanted = new Set(told.map((one) => one.replace(/ .* /, " ")));
  // Checks that the set in nftables has every published port once, whatever its addresses.
  const elements = elementsOf(netns.exec("nft", "-j", "list", "table", "inet", "weft"), "reserved");
  assert.deepEqual(elements.toSorted(), [...wanted].toSorted(), "the published ports in nftables");
}

/** Returns the elements of a set, such as `tcp 8080`. */
function elementsOf(json: string, name: string): readonly string[] {
  const { nftables } = JSON.parse(json) as {
    readonly nftables: readonly {
      readonly set?: { readonly name: string; readonly elem?: readonly unknown[] };
    }[];
  }; // nft's format, libnftables-json(5)
  const elements = nftables.flatMap(({ set }) => (set?.name === name ? (set.elem ?? []) : []));
  return elements.map((element) => {
    const { concat } = element as { readonly concat: readonly (string | number)[] }; // of two types
    return concat.join(" ");
  });
}

/** Checks that each running command has one process and one monitor, and that the daemon has no other processes. */
async function assertProcesses(daemon: TestDaemon, sandboxes: readonly Container[]): Promise<void> {
  const told = sandboxes.filter(({ State }) => State.Running);
  const pids = new Set(told.map(({ State }) => State.Pid));
  const running = () =>
    daemon.processes().filter(({ pid }) => pid !== daemon.pid && startTicksOf(pid) !== undefined);
  const monitored = (what: string) => /conmon .* --cid (\w+) /.exec(what)?.[1];
  const ids = told.map(({ Id }) => Id).sort();
  const found = () => {
    const others = running().filter(({ pid }) => !pids.has(pid));
    return {
      monitors: others.flatMap(({ what }) => monitored(what) ?? []).sort(),
      others: others.filter(({ what }) => monitored(what) === undefined).map(({ what }) => what),
      commands: running().length - others.length,
    };
  };
  const wanted = { monitors: ids, others: [], commands: told.length };
  // Processes that were just killed may still exist.
  await until("other processes have ended", () => isDeepStrictEqual(found(), wanted)).catch(() => {});
  assert.deepEqual(found(), wanted);
}

function assertFiles({ root, run }: TestDaemon, all: readonly Container[], open: readonly Container[]): void {
  const folders = entries(join(root, "files"));
  // A kill can come after the removal of a folder's files and before that of the folder itself.
  const full = folders.filter((name) => entries(join(root, "files", name)).length > 0);
  assert.equal(full.length, open.length);
  const known = new Set(all.map(({ Id }) => Id));
  const containers = [...entries(join(root, "containers")), ...entries(join(root, "run/begun"))];
  assert.deepEqual(
    containers.filter((id) => !known.has(id)),
    [],
  );
  assert.deepEqual(entries(run), ["discovery", "weft.sock"]);
}

function assertOnce(what: string, values: readonly string[]): void {
  const twice = values.filter((value, i) => values.indexOf(value) !== i);
  assert.deepEqual(twice, [], `no ${what} is used twice`);
}

/** Returns the path of a namespace, with a note if the file is not a namespace. */
function namespaceAt(path: string): string {
  return isNetns(path) ? path : `${path}, which is not a namespace`;
}

function entries(folder: string): readonly string[] {
  return existsSync(folder) ? readdirSync(folder) : [];
}
