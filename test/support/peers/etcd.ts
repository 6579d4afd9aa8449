import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { EtcdClient, toEtcd } from "../../../src/core/store/index.ts";
import { until } from "../../e2e/until.ts";
import { debianDir } from "./debian-suite.ts";
import { findProgram } from "./programs.ts";

export interface EtcdRelease {
  readonly path: string;
  readonly version: string;
}

export function etcdAt(path: string): EtcdRelease {
  const output = execFileSync(path, ["--version"], { encoding: "utf8" });
  return { path, version: /Version: (\S+)/.exec(output)?.[1] ?? "" };
}

/**
 * Returns the oldest supported etcd in Debian and the newest, followed by the binaries in WEFT_NEWER_ETCD. Each
 * must be a valid upgrade from the one before it.
 */
export function etcdReleases(): readonly [EtcdRelease, EtcdRelease, ...EtcdRelease[]] {
  const debian = (suite: string) => etcdAt(join(debianDir(suite, "etcd-server"), "usr/bin/etcd"));
  const newer = process.env.WEFT_NEWER_ETCD?.split(delimiter) ?? [];
  return [debian("bookworm"), debian("forky"), ...newer.map(etcdAt)];
}

/** Starts a real etcd on Unix sockets only, so that it stays off the host network. */
export async function startEtcd(flags: readonly string[]) {
  const dir = mkdtempSync(join(tmpdir(), "weft-etcd-"));
  const socket = join(dir, "client:0");
  const [clients, peers] = ["unix://client:0", "unix://localhost:0"];
  const etcd = spawn(
    findProgram("etcd"),
    [
      `--listen-client-urls=${clients}`,
      `--advertise-client-urls=${clients}`,
      `--listen-peer-urls=${peers}`,
      `--initial-advertise-peer-urls=${peers}`,
      `--initial-cluster=default=${peers}`,
      ...flags,
    ],
    { cwd: dir, stdio: "ignore" },
  );
  const exited = once(etcd, "exit");
  const client = new EtcdClient(socket);
  const stop = async () => {
    client.close();
    etcd.kill("SIGKILL");
    await exited;
    rmSync(dir, { recursive: true });
  };
  try {
    await until("etcd is ready", () =>
      client.call("kv/range", { key: toEtcd("any") }).then(
        () => true,
        () => false,
      ),
    );
  } catch (error) {
    await stop();
    throw error;
  }
  return { dir, socket, client, stop };
}
