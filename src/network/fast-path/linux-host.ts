import { randomBytes } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { cpus } from "node:os";
import { dirname, join } from "node:path";
import { messageOf } from "../../core/index.ts";
import { loadTables, runProbe } from "../../linux/facts/index.ts";
import { attachPrograms, fastPathTableName } from "../../linux/kernel/index.ts";
import {
  conntrack,
  encode,
  NETLINK_NETFILTER,
  NETLINK_ROUTE,
  NetlinkSocket,
  struct,
  u32,
  u64,
} from "../../linux/kernel/netlink/index.ts";
import type { FastPathHost, FastPathUnavailable } from "./fast-path.ts";
import { BpfObject } from "./loader.ts";
import { findPerPacketChain } from "./per-packet-rules.ts";
import { fastPathTables } from "./rules.ts";

/** struct settings and the start of struct cpu in flow-cache.bpf.c. */
const settings = struct({ generation: u32, entriesPerCpu: u32, seed: u64 });
const counters = struct({ hits: u64, misses: u64, declined: u64 });
/** An entry takes 296 bytes and covers one direction of a connection. */
const totalEntries = 65_536;
const minEntriesPerCpu = 4096;
const loopbackIndex = 1;

function objectFile(): string {
  const root = dirname(createRequire(import.meta.url).resolve("weft/package.json"));
  return join(root, "dist/bundle/flow-cache.bpf.o");
}

/** Loads the programs with the cache turned off, or explains why this host can't use them. */
export function openFastPathHost(netnsPath: string, file = objectFile()): FastPathHost | FastPathUnavailable {
  if (!existsSync(file)) return { state: "not-built" };
  const cpuCount = cpus().length;
  const entriesPerCpu = Math.max(minEntriesPerCpu, Math.floor(totalEntries / cpuCount));
  const seed = randomBytes(8).readBigUInt64LE();
  const object = new BpfObject(readFileSync(file), { cpus: cpuCount, entries: cpuCount * entriesPerCpu });
  try {
    const fds = { ingress: object.load("ingress"), egress: object.load("egress") };
    const programs = {
      name: `${fastPathTableName}-${randomBytes(4).toString("hex")}`,
      fdOf: (hook: keyof typeof fds) => fds[hook],
    };
    // Try everything in a temporary namespace, so that a missing module can't make containers fail to start.
    const { error } = runProbe((open) => {
      attachPrograms(open(NETLINK_ROUTE), loopbackIndex, programs);
      return loadTables(open, fastPathTables);
    });
    if (error !== undefined) throw new Error(error);
    const socket = NetlinkSocket.openAt(netnsPath, NETLINK_NETFILTER);
    return {
      state: "loaded",
      programs,
      setGeneration: (generation) =>
        object.write("settings", 0, encode(settings, { generation, entriesPerCpu, seed })),
      counters() {
        const perCpu = Array.from({ length: cpuCount }, (_, cpu) => counters.read(object.read("cpus", cpu)));
        const total = (name: "hits" | "misses" | "declined") =>
          perCpu.reduce((sum, one) => sum + Number(one[name]), 0);
        return { hits: total("hits"), misses: total("misses"), declined: total("declined") };
      },
      findPerPacketChain: () => findPerPacketChain(socket),
      updateFlows: (mark, update) => conntrack.updateFlows(socket, mark, update),
      close() {
        object.close();
        socket.close();
      },
    };
  } catch (error) {
    object.close();
    return { state: "rejected", error: messageOf(error) };
  }
}
