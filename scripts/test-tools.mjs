import { spawnSync } from "node:child_process";
import { accessSync, constants, existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { delimiter, isAbsolute, join } from "node:path";

/** Maps binary names or absolute paths to Debian packages, grouped by purpose: run, test, full and bench. */
const sets = JSON.parse(readFileSync(new URL("../test/debian-packages.json", import.meta.url), "utf8"));
/** The systemd units that these packages would start on install and at every boot. */
const services = {
  dockerd: ["docker.service", "docker.socket"],
  containerd: ["containerd.service"],
  "docker-registry": ["docker-registry.service"],
  etcd: ["etcd.service"],
  "lxc-start": ["lxc.service", "lxc-net.service", "lxc-monitord.service"],
  prometheus: ["prometheus.service"],
  podman: ["podman.service", "podman.socket", "podman-auto-update.timer", "podman-restart.service"],
};
/** Packages don't start their services if this script exits with 101 (Debian Policy 9.3.3.1). */
const policyFile = "/usr/sbin/policy-rc.d";
/** Wait up to 300 seconds for the dpkg lock, in case another install is running. */
const timeout = ["-o", "DPkg::Lock::Timeout=300"];

const dirs = [
  ...(process.env.PATH ?? "").split(delimiter),
  "/usr/sbin",
  "/sbin",
  "/usr/lib/podman",
  "/usr/lib/cni",
];
const isInstalled = (program) =>
  (isAbsolute(program) && existsSync(program)) ||
  dirs.some((dir) => {
    try {
      accessSync(join(dir, program), constants.X_OK);
      return true;
    } catch {
      return false;
    }
  });

/** Installing a package set also installs the sets listed before it. */
const order = ["run", "test", "full", "bench"];

/** Installs the missing packages of a set from test/debian-packages.json. */
export function installTools(lastSet) {
  const last = order.indexOf(lastSet);
  const wanted = Object.assign({}, ...order.slice(0, last + 1).map((set) => sets[set]));
  const missing = Object.entries(wanted)
    .filter(([program]) => !isInstalled(program))
    .map(([, name]) => name);
  if (missing.length === 0) return;
  console.log(`installing ${missing.join(", ")}`);
  const newDaemons = Object.keys(services).filter((program) => !isInstalled(program));
  const installed = withoutServices(() =>
    [
      ["apt-get", "update", "-q"],
      // Fail rather than remove anything: Debian's runc and docker.io conflict with Docker CE.
      ["apt-get", "install", "-q", "-y", "--no-remove", "--no-install-recommends", ...timeout, ...missing],
    ].every(run),
  );
  if (!installed) throw new Error(`cannot install ${missing.join(", ")}`);
  const enabled = newDaemons.filter(isInstalled).flatMap((program) => services[program]);
  if (enabled.length > 0 && isInstalled("systemctl")) run(["systemctl", "--quiet", "disable", ...enabled]);
}

/** Runs `work` with service startup disabled. An existing policy-rc.d is left untouched. */
function withoutServices(work) {
  const ours = !existsSync(policyFile);
  // apt-get receives the signal too and exits. Stay alive so that we can remove the policy file.
  const signals = ["SIGINT", "SIGTERM"];
  const ignore = () => {};
  for (const signal of signals) process.on(signal, ignore);
  if (ours) writeFileSync(policyFile, "#!/bin/sh\nexit 101\n", { mode: 0o755 });
  try {
    return work();
  } finally {
    if (ours) rmSync(policyFile);
    for (const signal of signals) process.off(signal, ignore);
  }
}

function run([program, ...args]) {
  const { status, error } = spawnSync(program, args, {
    stdio: ["ignore", "ignore", "inherit"],
    env: { ...process.env, DEBIAN_FRONTEND: "noninteractive" },
  });
  if (status !== 0) console.error(`${program} ${args.join(" ")} failed${error ? `: ${error.message}` : ""}`);
  return status === 0;
}
