// Runs test files in virtual machines with Debian's kernels.
import { readFileSync } from "node:fs";
import { crunDir, crunSuites } from "../../test/support/peers/crun.ts";
import { debianSystemWithDeps } from "../../test/support/peers/debian-system.ts";
import { dockerReleases } from "../../test/support/peers/docker-releases.ts";
import { debianKernel, runInGuest } from "../../test/support/vm/index.ts";
import { usesModule } from "../../test/support/vm/test-files.ts";
import { concurrency, fileCount, summary } from "./host.mjs";

/** Timeouts for VM runs. The VM's CPUs are emulated, so tests are much slower than on the host. */
const limitMinutes = { chosen: 45, all: 360 };

/** Runs test files on each selected kernel in turn, even after a failure. */
export async function runOnKernels(files, options) {
  const kernels = options.debian.split(",").map((release) => debianKernel(console.log, release));
  const results = [];
  for (const kernel of kernels) results.push({ kernel, status: await runInGuests(kernel, files, options) });
  for (const { kernel, status } of results) console.log(summary(`on Linux ${kernel.version}`, files, status));
  return results.find(({ status }) => status !== 0)?.status ?? 0;
}

/**
 * Runs test files in VMs. Cluster daemons would time out on slow emulated CPUs, so each cluster test gets its
 * own VM whose clock advances by instruction count instead of real time.
 */
async function runInGuests(kernel, files, options) {
  const clusters = files.filter(
    ({ source }) =>
      /^test\/(e2e\/)?cluster\//.test(source) ||
      /[cC]lusterTests\(|"cluster", "init"/.test(readFileSync(source, "utf8")),
  );
  const others = files.filter((file) => !clusters.includes(file));
  const statuses =
    others.length === 0 ? [] : [await runInVm(kernel, others, { ...options, countsInstructions: false })];
  const runClusters = async () => {
    for (let file = clusters.shift(); file !== undefined; file = clusters.shift())
      statuses.push(await runInVm(kernel, [file], { ...options, countsInstructions: true }));
  };
  await Promise.all(Array.from({ length: concurrency.long }, runClusters));
  return statuses.find((status) => status !== 0) ?? 0;
}

async function runInVm(kernel, files, { countsInstructions, limit, all }) {
  // Guests have no network, so downloads must happen first.
  const uses = (peer) => usesModule(process.cwd(), files, `test/support/peers/${peer}`);
  if (uses("docker-releases.ts")) for (const release of dockerReleases) release.dirs();
  if (uses("crun.ts")) for (const suite of crunSuites) crunDir(suite);
  if (uses("debian-system.ts")) debianSystemWithDeps();
  console.log(`\n== Running ${fileCount(files)} in a Linux ${kernel.version} VM`);
  const minutes = limit === undefined ? limitMinutes[all ? "all" : "chosen"] : Number(limit);
  if (!(minutes > 0)) throw new Error(`invalid --limit "${limit}": must be a positive number of minutes`);
  const interrupt = new AbortController();
  const signals = ["SIGINT", "SIGTERM", "SIGHUP"];
  const abort = () => interrupt.abort();
  for (const signal of signals) process.once(signal, abort);
  try {
    return await runInGuest(kernel, {
      command: [
        process.execPath,
        "--test",
        "--test-reporter=spec",
        `--test-concurrency=${concurrency.long}`,
        ...files.map(({ source }) => source),
      ],
      dir: process.cwd(),
      env: {
        ...guestEnv(),
        ...(process.stdout.isTTY ? { TERM: process.env.TERM ?? "linux" } : { NO_COLOR: "1" }),
      },
      countsInstructions,
      hasNetworkCards: files.some(({ needs }) => needs.includes("network cards")),
      timeoutMs: minutes * 60_000,
      signal: interrupt.signal,
      output: (chunk) => process.stdout.write(chunk),
    });
  } finally {
    for (const signal of signals) process.off(signal, abort); // let signals stop the remaining tests
  }
}

/**
 * Returns the compile cache and the WEFT_* variables, such as WEFT_CRASH_SEED. Omits the scenario update flag, because
 * files written in the VM are discarded.
 */
function guestEnv() {
  const { WEFT_UPDATE_SCENARIOS: _, ...others } = process.env;
  return Object.fromEntries(
    Object.entries(others).filter(([name]) => /^(WEFT_|NODE_COMPILE_CACHE$)/.test(name)),
  );
}
