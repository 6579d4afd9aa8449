import { once } from "node:events";
import { existsSync, mkdtempDisposableSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "../../test/e2e/until.ts";
import type { TestNetns } from "../../test/support/netns-fixture.ts";
import { runProgram, spawnIn } from "../../test/support/peers/programs.ts";
import { type DnsTarget, knownName } from "./peer.ts";

const gateway = "10.88.0.1";
const container = `${"0".repeat(63)}1`;

/**
 * Runs `work` against Podman's aardvark-dns, listening on a gateway address. Queries come from the host
 * namespace, so they bypass NAT and the veth pair that a real container would use.
 */
export async function withAardvark(host: TestNetns, work: (peer: DnsTarget) => Promise<void>): Promise<void> {
  using dir = mkdtempDisposableSync(join(tmpdir(), "weft-bench-aardvark-"));
  // One config file per network: the listen addresses, then one line per container.
  writeFileSync(join(dir.path, "bench"), `${gateway}\n${container} 10.88.0.2  ${knownName}\n`);
  host.exec("ip", "address", "add", `${gateway}/24`, "dev", "lo");
  const [, version = ""] = (await runProgram(host.path, "aardvark-dns", ["--version"])).trim().split(" ");
  const stop = await start(host, dir.path);
  try {
    await work({ name: `aardvark-dns ${version}`, netns: host.path, server: gateway });
  } finally {
    await stop();
  }
}

/** Starts aardvark-dns, which daemonizes and writes a PID file once it is listening. */
async function start(host: TestNetns, dir: string): Promise<() => Promise<void>> {
  const child = spawnIn(host.path, "aardvark-dns", ["-c", dir, "-p", "53", "run"], { stdio: "ignore" });
  await once(child, "exit");
  const pid = Number(readFileSync(join(dir, "aardvark.pid"), "utf8"));
  return async () => {
    process.kill(pid, "SIGKILL");
    await until("aardvark-dns has exited", () => !existsSync(`/proc/${pid}`));
  };
}
