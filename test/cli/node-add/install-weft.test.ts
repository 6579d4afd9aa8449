// The scripts run in a real shell, in which each program only writes its command line to a list.

import assert from "node:assert/strict";
import { Readable, Writable } from "node:stream";
import { test } from "node:test";
import type { Finding } from "../../../src/api/index.ts";
import { CliContext, processEnvironment } from "../../../src/cli/context.ts";
import { type InspectedHost, takeInstallLock } from "../../../src/cli/node-add/inspect-host.ts";
import { installPrograms, installWeft, startDaemon } from "../../../src/cli/node-add/install-weft.ts";
import type { WeftPackage } from "../../../src/cli/node-add/weft-package.ts";
import { ownNetns, runProgram } from "../../peers/programs.ts";

const stderr = new Writable({ write: (_chunk, _encoding, done) => done() });
const context = new CliContext(Object.create(processEnvironment, { stderr: { value: stderr } }));
const fakes = ["apt_get", "cp", "dpkg", "journalctl", "lock", "mv", "rm", "sync", "systemctl"];

interface Scene {
  /** Further programs that the host has. */
  readonly programs?: readonly string[];
  /** A pattern of the shell for the command lines that fail. */
  readonly failing?: string;
  /** What `weft doctor` prints before it ends with status 1. */
  readonly doctor?: string;
}

/** Returns a shell, and the command lines that it has run. Its PATH is empty, so a script finds no real program. */
function fakeShell({ programs = [], failing = "nothing", doctor = findings({}) }: Scene = {}) {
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
      .replace(/(apt|tini)-(get|static)/g, "$1_$2"); // the name of a function cannot have a hyphen
    const whole = `PATH=/nowhere; ${functions.join("\n")}\n(set -e\n${body}\n); echo $?`;
    const lines = (await runProgram(ownNetns, "sh", ["-c", whole])).trimEnd().split("\n");
    const status = lines.pop();
    commands.push(...lines.filter((line) => line.startsWith("+ ")).map((line) => line.slice(2).trim()));
    if (status !== "0") throw new Error(`cannot ${what}`);
    return lines.join("\n");
  };
  return { host: "east", run, temporaryFolder: async () => "/staging", upload: async () => {}, commands };
}

function findings(changes: Partial<Record<keyof Finding, string>>): string {
  return JSON.stringify([
    {
      Code: "kernel-feature",
      Subject: "WireGuard",
      Check: "kernel: WireGuard",
      Level: "ok",
      Found: "yes",
      Advice: "",
      ...changes,
    },
  ]);
}

/** Installs a package of 1000 bytes on a new host of a cluster with WireGuard. Returns the command lines. */
async function install(format: WeftPackage["format"], scene: Scene = {}, freeBytes = 400_001_000) {
  const shell = fakeShell(scene);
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

test("apt installs a .deb of any version, also after a broken run of dpkg or with a source that fails", async () => {
  assert.match(
    (await install("deb", { failing: "dpkg*|*update" })).join("\n"),
    /^lock\nrm -r \/staging\/root\ndpkg .*\napt_get update\napt_get install .*--no-remove .*--reinstall --allow-downgrades \/staging\/weft.deb\nrm -rf \/staging$/,
  );
});

test("an archive's program comes last, and a daemon that does not restart is left to the next step", async () => {
  const commands = await install("tar.xz", { failing: "*try-restart*" });
  assert.deepEqual(
    commands.filter((line) => !line.endsWith("/staging/old")), // only if this machine has weft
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

test("the disk needs room for the package too", () =>
  assert.rejects(install("deb", {}, 400_000_999), /the disk of east is too full/));

test("findings that weft cannot read give a message that names the host", async () => {
  for (const doctor of ["Killed", '[{"Check":', findings({ Level: "new" })])
    await assert.rejects(install("deb", { doctor }), {
      code: "HOST_SETUP",
      message: /^cannot (run|read the findings of) weft doctor on east: /,
    });
});

test("only the programs that lack are installed, and an etcd that was there stays on", async () => {
  const installed = async (programs: readonly string[], isManager: boolean) => {
    const shell = fakeShell({ programs });
    await installPrograms(context, shell, isManager);
    return shell.commands.at(-1)?.replace(/^apt_get install .* --no-install-recommends /, "");
  };
  const enough = ["crun", "conmon", "skopeo", "tini_static"];
  assert.equal(await installed(enough, false), undefined);
  assert.equal(await installed(["etcd"], true), "runc conmon skopeo tini");
  assert.equal(await installed(enough, true), "systemctl disable --now etcd.service");
});

test("the daemon starts now and at each boot, and a failure shows what systemctl has said, and the journal", async () => {
  const starting = fakeShell({ failing: "*reset-failed*" });
  await startDaemon(starting);
  assert.match(starting.commands.join("\n"), /enable weft.service\n.*reset-failed.*$/);
  const failing = fakeShell({ failing: "*start*" });
  await assert.rejects(startDaemon(failing), /cannot start the daemon/);
  assert.match(failing.commands.join("\n"), /\nsystemctl start weft.service\njournalctl .*$/);
});
