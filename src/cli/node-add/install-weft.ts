import type { Finding } from "../../api/index.ts";
import { byteSizeText, WeftError, weftVersion } from "../../core/index.ts";
import type { CliContext } from "../context.ts";
import { shellQuote } from "../options/shell-words.ts";
import { lastLines } from "../ssh/ssh-failure.ts";
import { Progress } from "../text/progress.ts";
import { type InspectedHost, parseVersion, stagingPrefix, takeInstallLock } from "./inspect-host.ts";
import type { RootShell } from "./root-shell.ts";
import { entryPoint, installDir, isOlder, type WeftPackage } from "./weft-package.ts";

export interface InstallOptions {
  /** Undefined if --package wasn't given and the local installation can't be copied. */
  readonly source: WeftPackage | undefined;
  /** Install even if the host has the same or a newer version. */
  readonly reinstall: boolean;
  /** Install even if `weft doctor` finds problems. */
  readonly ignoreProblems: boolean;
  /** Whether the host's cluster uses WireGuard. */
  readonly wireguard: boolean;
}

type Shell = Pick<RootShell, "host" | "run" | "temporaryDir" | "upload">;

/** Disk space needed for the unpacked package and its dependencies. */
const installedBytes = 400_000_000;

/**
 * An apt-get install that works on a fresh machine, where the package lists are empty and an unattended
 * upgrade may hold the lock. Update failures are ignored, since the install itself reports anything missing.
 */
const aptInstall = `dpkg --configure --pending || true
  apt-get update || true
  apt-get install --yes --no-remove -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold`;

/** Runs one step of `weft node add` with a progress message. */
export function step<T>(
  { environment }: CliContext,
  shell: Shell,
  what: string,
  work: () => Promise<T>,
): Promise<T> {
  return new Progress(environment).during(`${shell.host}: ${what}`, work);
}

/**
 * Installs weft on a host, unless it already has the same or a newer version. Runs the new package's `weft
 * doctor` as a preflight check. Throws HOST_SETUP or SSH_FAILED.
 */
export async function installWeft(
  context: CliContext,
  shell: Shell,
  host: InspectedHost,
  { source, reinstall, ignoreProblems, wireguard }: InstallOptions,
): Promise<void> {
  const isUpToDate = (offered: string | undefined) =>
    !reinstall && host.version !== undefined && offered !== undefined && !isOlder(host.version, offered);
  const reportSkipped = () =>
    new Progress(context.environment).show([], `${shell.host}: weft ${host.version} is already installed`);
  if (isUpToDate(source === undefined ? weftVersion : source.version)) return reportSkipped();
  requireCompatible(shell.host, host, source);

  const staging = shellQuote(await shell.temporaryDir(`${stagingPrefix}XXXXXX`));
  const archive = `${staging}/weft.${source.format}`;
  await step(context, shell, `copying ${source.name}`, () => shell.upload(source.read(), archive));
  const staged = await step(context, shell, "checking the host with weft doctor", () =>
    preflight(shell, source, archive, `${staging}/root`),
  );
  if (isUpToDate(staged.version)) await reportSkipped();
  else {
    if (!ignoreProblems) failOnProblems(shell.host, staged.findings, wireguard);
    const what = `installing weft ${staged.version}${host.version ? ` (replacing ${host.version})` : ""}`;
    const script = source.format === "deb" ? installDeb(archive, staging) : installFiles(staging);
    await step(context, shell, what, () => shell.run("install weft", `${takeInstallLock}\n${script}`));
  }
  await shell.run("remove temporary files", `rm -rf ${staging}`);
}

function requireCompatible(
  name: string,
  host: InspectedHost,
  source: WeftPackage | undefined,
): asserts source {
  const setupError = (reason: string) => new WeftError("HOST_SETUP", reason);
  const { architecture } = host;
  const wanted = host.hasApt
    ? `weft_VERSION_${architecture}.deb`
    : `weft-VERSION-linux-${architecture}.tar.xz`;
  const advice = `Use --package ${wanted}`;
  if (source === undefined)
    throw setupError(
      `cannot copy weft to ${name} because the local copy was not installed from a package. ${advice}`,
    );
  if ((source.architecture ?? architecture) !== architecture)
    throw setupError(
      `${source.name} is built for ${source.architecture}, but ${name} is ${architecture}. ${advice}`,
    );
  if (source.format === "deb" && !host.hasApt) throw setupError(`apt is not available on ${name}. ${advice}`);
  if (source.format !== "deb" && host.hasDeb)
    throw setupError(
      `weft on ${name} was installed from a .deb and can only be replaced by another .deb. ${advice}`,
    );
  const needed = source.bytes + installedBytes;
  if (host.freeBytes < needed)
    throw setupError(
      `not enough disk space on ${name}: /usr has ${byteSizeText(host.freeBytes)} free, but ${byteSizeText(needed)} is required`,
    );
}

/** Unpacks a package into `root` and runs `weft doctor` from there. */
async function preflight(
  shell: Shell,
  { format, name }: WeftPackage,
  archive: string,
  root: string,
): Promise<{ readonly version: string; readonly findings: readonly Finding[] }> {
  const unpack =
    format === "deb"
      ? `dpkg-deb --extract ${archive} ${root}`
      : `tar --no-same-owner -xf ${archive} -C ${root}`;
  await shell.run(`unpack ${name}`, `mkdir ${root}; ${unpack}`);
  // If the package doesn't bundle Node, use the host's. A .deb would install it as a dependency anyway.
  const weft = `"$node" -- ${root}${entryPoint}`;
  const output = await shell.run(
    `run ${name}`,
    `node=${root}${installDir}/node/bin/node
    if [ ! -e "$node" ]; then node=/usr/bin/node; fi
    ${format === "deb" ? `if [ ! -e "$node" ]; then ${aptInstall} nodejs; fi` : ""}
    ${weft} --version
    ${weft} --host ${root}/no-daemon doctor --format json || true`,
  );
  const { Finding } = await import("../api-checks.ts"); // lazy, to keep zod out of CLI startup
  const version = parseVersion(output);
  const [json] = /^\[\{.*/m.exec(output) ?? [];
  if (version === undefined || json === undefined)
    throw new WeftError("HOST_SETUP", `cannot run weft doctor on ${shell.host}: ${lastLines(output, 3)}`);
  try {
    return { version, findings: Finding.loose().array().parse(JSON.parse(json)) };
  } catch (cause) {
    const message = `cannot parse the weft doctor output from ${shell.host}. If your client is older than ${version}, upgrade it first`;
    throw new WeftError("HOST_SETUP", message, { cause });
  }
}

function failOnProblems(name: string, findings: readonly Finding[], wireguard: boolean): void {
  const isNeeded = ({ Code, Subject }: Finding) =>
    wireguard && Code === "kernel-feature" && Subject === "WireGuard";
  const problems = findings
    .filter((one) => one.Level === "problem" || (one.Level !== "ok" && isNeeded(one)))
    .map(findingText);
  if (problems.length > 0)
    throw new WeftError(
      "HOST_SETUP",
      `installation aborted because weft doctor found problems on ${name}: ${problems.join("; ")}. Fix them or use --ignore-problems`,
    );
}

/** Formats a `weft doctor` finding on one line. */
export function findingText({ Check, Found, Advice }: Finding): string {
  return `${Check}: ${Found}${Advice && ` (${Advice})`}`;
}

/** Returns a script that installs the .deb. The package itself restarts the daemon if it is running. */
function installDeb(archive: string, staging: string): string {
  return `rm -r ${staging}/root
    ${aptInstall} --reinstall --allow-downgrades ${archive}`;
}

/**
 * Returns a script that installs a tarball. The application directory is moved into place last, so `weft
 * --version` only works once all files are installed.
 */
function installFiles(staging: string): string {
  return `mv ${staging}/root${installDir} ${staging}/new
    cp -RP --remove-destination ${staging}/root/usr/. /usr
    if [ -e ${installDir} ]; then mv ${installDir} ${staging}/old; fi
    mv ${staging}/new ${installDir}
    sync -f ${installDir}
    systemctl daemon-reload
    systemctl try-restart weft.service || true`; // startDaemon() reports failures
}

/** Uses apt to install any missing container tools, plus etcd on managers. */
export async function installDependencies(
  context: CliContext,
  shell: Shell,
  isManager: boolean,
): Promise<void> {
  const search = `has() { command -v "$1" > /dev/null; }
    has runc || has crun || echo runc
    has conmon || echo conmon
    has skopeo || echo skopeo
    has tini-static || echo tini
    ${isManager ? "has etcd || echo etcd-server" : ""}`;
  const missing = (await shell.run("check dependencies", search)).split("\n").filter(Boolean);
  if (missing.length === 0) return;
  // Debian's package starts its own etcd service, which weft doesn't use.
  const script = `${takeInstallLock}
    ${aptInstall} --no-install-recommends ${missing.map(shellQuote).join(" ")}
    ${missing.includes("etcd-server") ? "systemctl disable --now etcd.service" : ""}`;
  const names = missing.join(", ");
  await step(context, shell, `installing ${names}`, () => shell.run(`install ${names}`, script));
}

/** Enables and starts the systemd unit. Throws HOST_SETUP with systemd's error and recent log lines. */
export async function startDaemon(shell: Shell): Promise<void> {
  await shell.run(
    "start the daemon",
    `systemctl daemon-reload
    systemctl --quiet enable weft.service
    systemctl reset-failed weft.service || true
    said=$(systemctl start weft.service 2>&1) || {
      echo "$said" | { read -r reason; echo "$reason"; }
      journalctl --output cat --lines 2 _SYSTEMD_UNIT=weft.service
      exit 1
    }`,
  );
}
