import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { chmodSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Finding } from "../../src/api/index.ts";
import { scratchDir } from "../services/shipping/sample-image.ts";
import { installClient } from "./client-installation.ts";
import { weftProgram } from "./weft-program.ts";

/** Runs `weft doctor` without a daemon in a new network namespace. `wrapper` are more arguments for unshare(1). */
function doctor(dir: string, wrapper: readonly string[], program = weftProgram) {
  const { status, stdout, stderr } = spawnSync(
    "unshare",
    ["--net", ...wrapper, process.execPath, program, "doctor", "--format", "json"],
    { encoding: "utf8", env: { PATH: process.env.PATH, WEFT_HOST: join(dir, "weft.sock") } },
  );
  assert.equal(stderr, "");
  const findings = Finding.array().parse(JSON.parse(stdout));
  assert.equal(
    findings.filter(({ Code, Reason }) => Code === "program" && Reason !== "program/preferred").length,
    4,
  );
  const others = findings.filter(({ Code }) => Code !== "program");
  return { status, findings, reasons: others.map(({ Reason }) => Reason) };
}

test("doctor tells a user without privileges or socket access what it could not check", (t) => {
  const dir = scratchDir(t);
  chmodSync(dir, 0);
  const { status, reasons } = doctor(dir, ["--user"]); // an unmapped user has no capabilities
  assert.deepEqual([status, reasons], [0, ["unchecked/needs-root", "daemon/forbidden"]]);
});

test("doctor runs every check as root in a user namespace", (t) => {
  // These per-namespace files are unreadable when an ordinary user creates the namespaces.
  const hideTables = `chmod -f 0 /proc/net/ip*_tables_names
    exec setpriv --bounding-set=-dac_override,-dac_read_search "$0" "$@"`;
  const { findings } = doctor(scratchDir(t), ["--map-root-user", "sh", "-c", hideTables]);
  assert.deepEqual(
    findings.filter(({ Code }) => Code === "unchecked"),
    [],
  );
  for (const name of ["nftables NAT", "nftables DNS"])
    assert.equal(findings.find(({ Subject }) => Subject === name)?.Level, "ok", name);
});

test("doctor reports missing native modules as a problem", (t) => {
  const dir = scratchDir(t);
  const { status, findings, reasons } = doctor(dir, [], installClient(dir));
  assert.deepEqual([status, reasons], [1, ["unchecked/failed", "daemon/not-running"]]);
  assert.match(findings[0]?.Found ?? "", /requires a module that is not installed/);
});
