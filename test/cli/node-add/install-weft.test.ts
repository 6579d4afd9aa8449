// Runs the install scripts in a real shell, with each command stubbed to log its arguments.

import assert from "node:assert/strict";
import { Readable, Writable } from "node:stream";
import { test } from "node:test";
import type { Finding } from "../../../src/api/index.ts";
import { CliContext, processEnvironment } from "../../../src/cli/context.ts";
import { type InspectedHost, takeInstallLock } from "../../../src/cli/node-add/inspect-host.ts";
import { installDependencies, installWeft, startDaemon } from "../../../src/cli/node-add/install-weft.ts";
import type { WeftPackage } from "../../../src/cli/node-add/weft-package.ts";
import { ownNetns, runProgram } from "../../support/peers/programs.ts";

const stderr = new Writable({ write: (_chunk, _encoding, done) => done() });
const context = new CliContext(Object.create(processEnvironment, { stderr: { value: stderr } }));
const fakes = ["apt_get", "cp", "dpkg", "journalctl", "lock", "mv", "rm", "sync", "systemctl"];

interface Fixture {
  /** Additional binaries installed on the host. */
  readonly programs?: readonly string[];
  /** Shell pattern matching the commands that should fail. */
  readonly failing?: string;
  /** Output of `weft doctor`, which then exits with code 1. */
  readonly doctor?: string;
}

/** Returns a shell that records its commands. PATH has no binaries, so nothing real can run. */
function fakeShell({ programs = [], failing = "nothing", doctor = findings({}) }: Fixture = {}) {
  const commands: string[] = [];
  const functions = [...fakes, ...programs].map(
    (name) => `${name}() { echo "+ ${name} $*"; case "${name} $*" in ${failing}) return 1; esac; }`,
  );
  functions.push(
    `staged() { case "$*" in *--version) echo weft version 2.0.0;; *) echo '${doctor}'; return 1; esac; }`,
  );
  const run = async (what: string, script: string) => {
    if (what.startsWith("unpack ")) return "";
    const body = script
      .replace(takeInstallLock, "lock")
      .replaceAll('"$node" --', "staged")
      .replaceAll("/usr/bin/node", "/")
      .replace(/(apt|tini)-(get|static)/g, "$1_$2"); // sh function names can't contain hyphens
    const whole = `PATH=/nowhere; ${functions.join("\n")}\n(set -e\n${body}\n); echo $?`;
    const lines = (await runProgram(ownNetns, "sh", ["-c", whole])).trimEnd().split("\n");
    const status = lines.pop();
    commands.push(...lines.filter((line) => line.startsWith("+ ")).map((line) => line.slice(2).trim()));
    if (status !== "0") throw new Error(`cannot ${what}`);
    return lines.join("\n");
  };
  return { host: "east", run, temporaryDir: async () => "/staging", upload: async () => {}, commands };
}

function findings(changes: Partial<Record<keyof Finding, string>>): string {
  return JSON.stringify([
    {
      Code: "kernel-feature",
      Reason: "kernel-feature/test",
      Args: {},
      Subject: "WireGuard",
      Check: "kernel: WireGuard",
      Level: "ok",
      Found: "yes",
      Advice: "",
      ...changes,
    },
  ]);
}

/** Installs a 1,000-byte package on a new host in a WireGuard cluster. Returns the commands run. */
async function install(format: WeftPackage["format"], fixture: Fixture = {}, freeBytes = 400_001_000) {
  const shell = fakeShell(fixture);
  const unknown = { version: undefined, architecture: "amd64" };
  const host: InspectedHost = { ...unknown, freeBytes, hasApt: true, hasDeb: false, membership: {} };
  const source = { ...unknown, name: "weft", format, bytes: 1000, read: () => Readable.from([]) };
  await installWeft(context, shell, host, {
    source,
    reinstall: false,
    ignoreProblems: false,
    wireguard: true,
  });
  return shell.commands;
}

test("installs a .deb even if apt-get update fails", async () => {
  assert.match(
    (await install("deb", { failing: "dpkg*|*update" })).join("\n"),
    /^lock\nrm -r \/staging\/root\ndpkg .*\napt_get update\napt_get install .*--no-remove .*--reinstall --allow-downgrades \/staging\/weft.deb\nrm -rf \/staging$/,
  );
});

test("a tarball install moves /usr/lib/weft into place only after copying all other files", async () => {
  const commands = await install("tar.xz", { failing: "*try-restart*" });
  assert.deepEqual(
    commands.filter((line) => !line.endsWith("/staging/old")), // only if weft is installed here
    [
      "lock",
      "mv /staging/root/usr/lib/weft /staging/new",
      "cp -RP --remove-destination /staging/root/usr/. /usr",
      "mv /staging/new /usr/lib/weft",
      "sync -f /usr/lib/weft",
      "systemctl daemon-reload",
      "systemctl try-restart weft.service",
      "rm -rf /staging",
    ],
  );
});

test("includes the package size in the free disk space check", () =>
  assert.rejects(install("deb", {}, 400_000_999), /not enough disk space on east/));

test("includes the host name in the error when doctor output can't be parsed", async () => {
  for (const doctor of ["Killed", '[{"Check":', findings({ Level: "new" })])
    await assert.rejects(install("deb", { doctor }), {
      code: "HOST_SETUP",
      message: /^cannot (run weft doctor on east:|parse the weft doctor output from east\.) /,
    });
});

test("installs only the dependencies that the host is missing", async () => {
  const installed = async (programs: readonly string[], isManager: boolean) => {
    const shell = fakeShell({ programs });
    await installDependencies(context, shell, isManager);
    return shell.commands.at(-1)?.replace(/^apt_get install .* --no-install-recommends /, "");
  };
  const enough = ["crun", "conmon", "skopeo", "tini_static"];
  assert.equal(await installed(enough, false), undefined);
  assert.equal(await installed(["etcd"], true), "runc conmon skopeo tini");
  assert.equal(await installed(enough, true), "systemctl disable --now etcd.service");
});

test("shows journalctl output when weft.service fails to start", async () => {
  const starting = fakeShell({ failing: "*reset-failed*" });
  await startDaemon(starting);
  assert.match(starting.commands.join("\n"), /enable weft.service\n.*reset-failed.*$/);
  const failing = fakeShell({ failing: "*start*" });
  await assert.rejects(startDaemon(failing), /cannot start the daemon/);
  assert.match(failing.commands.join("\n"), /\nsystemctl start weft.service\njournalctl .*$/);
});
