import assert from "node:assert/strict";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { EtcdProcess, explainEtcdLog } from "../../../src/cluster/etcd/etcd-process.ts";
import { newId, systemClock, systemRandom } from "../../../src/core/index.ts";
import { testJobs } from "../../core/job-fixture.ts";
import { until } from "../../e2e/until.ts";

/** Supervises a shell script that claims to be etcd `version`, on a manager that last ran `previous`. */
async function runScript(t: TestContext, version: string, script: string, previous = version) {
  const [dir, { PATH }] = [mkdtempSync(join(tmpdir(), "weft-etcd-")), process.env];
  const program = `#!/bin/sh\n[ "$1" = --version ] && echo etcd Version: ${version} && exit\n${script}\n`;
  writeFileSync(join(dir, "etcd"), program, { mode: 0o755 });
  process.env.PATH = dir;
  const etcd = new EtcdProcess(dir, systemClock, testJobs());
  t.after(async () => {
    process.env.PATH = PATH;
    await etcd.stop();
    rmSync(dir, { recursive: true });
  });
  const node = newId(systemRandom);
  await etcd.run({
    node,
    listen: "",
    peers: new Map(),
    credentials: { certificate: "", key: "", ca: "" },
    voters: [{ id: node, hostname: "node1", etcdVersion: previous }],
  });
  await until("etcd fails", () => etcd.failure !== undefined);
  return { etcd, dir };
}

for (const [version, name] of [
  ["3.4.16", "ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION"],
  ["3.5.30", "ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION"],
  ["3.6.0", "ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION"],
  ["3.7.5", "ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION"],
] as const)
  test(`gives etcd ${version} only ${name}`, async (t) => {
    const { etcd } = await runScript(t, version, "echo panic: $(/usr/bin/env | /bin/grep _SAN_) >&2");
    assert.equal(etcd.failure, `etcd is down: ${name}=true`);
  });

test("does not start an etcd that could crash the other members", async (t) => {
  const { etcd, dir } = await runScript(t, "3.6.18", ": > started", "3.4.23");
  assert.match(etcd.failure ?? "", /etcd 3.6.18 is too new for the cluster's etcd 3.4.23/);
  assert.deepEqual([existsSync(join(dir, "started")), etcd.version], [false, undefined]);
});

test("keeps the reason for a failed start, in a form that the managers accept", async (t) => {
  const { etcd } = await runScript(t, "3.5.30", `printf 'panic: \\033${"x".repeat(600)}\\n' >&2`);
  await etcd.stop();
  assert.equal(etcd.failure, "etcd is down:  ".padEnd(500, "x"));
});

for (const [line, expected] of [
  ['{"level":"fatal","msg":"discovery failed","error":"no space left"}', /^discovery failed: no space left$/],
  ["panic: not implemented", /^not implemented$/],
  ['{"msg":"tocommit(124) is out of range [lastIndex(115)]."}', /weft node demote .* promote for this node$/],
  ['{"msg":"discovery failed","error":"cannot fetch cluster info from peer urls: …"}', /2378\/tcp/],
] as const)
  test(`explains the log line ${line}`, () => assert.match(explainEtcdLog(line) ?? "", expected));

test("ignores log lines that explain nothing", () => {
  for (const line of ["goroutine 1 [running]:", '{"msg":"simple token is not cryptographically signed"}'])
    assert.equal(explainEtcdLog(line), undefined);
});
