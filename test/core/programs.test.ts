import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { programFindings } from "../../src/api/index.ts";
import { installedEtcd } from "../../src/cluster/etcd/etcd-process.ts";
import { Skopeo } from "../../src/containers/images/skopeo.ts";
import { chooseBinaries, suitsCrun } from "../../src/containers/runtime/binaries.ts";
import { inspectProgram, programs, requireProgram, systemClock } from "../../src/core/index.ts";
import { crunFindings } from "../../src/diagnostics/doctor/doctor.ts";
import { scratchDir } from "../services/shipping/sample-image.ts";

/** Makes shell scripts the only binaries on the PATH. Each one logs its arguments to NAME.log. */
function install(t: TestContext, scripts: Readonly<Record<string, string>>): string {
  const [dir, { PATH }] = [scratchDir(t), process.env];
  for (const [name, script] of Object.entries(scripts))
    writeFileSync(join(dir, name), `#!/bin/sh\necho "$@" >> "$0.log"\n${script}\n`, { mode: 0o755 });
  process.env.PATH = dir;
  t.after(() => Object.assign(process.env, { PATH }));
  return dir;
}

for (const [name, output, state] of [
  ["runc", "runc version 1.0.0~rc93+ds1", "outdated"],
  ["runc", "runc version 1.1.0-0ubuntu1", "ok"],
  ["runc", "runc version unknown\nspec: 1.0.2", "ok"],
  ["crun", "crun version 1.14.1", "outdated"],
  ["crun", "crun version 1.21", "ok"],
  ["conmon", "conmon version 2.0.9", "outdated"],
  ["conmon", "conmon version 2.0.25", "ok"],
  ["skopeo", "skopeo version 1.4.1", "ok"],
  ["skopeoLoad", "skopeo version 1.4.1", "outdated"],
  ["etcd", "etcd Version: 3.4.16", "outdated"],
  ["etcd", "etcd Version: 3.4.23", "ok"],
] as const)
  test(`rates ${JSON.stringify(output)} as ${state} for ${programs[name].neededFor}`, async (t) => {
    install(t, { [programs[name].binary]: `echo '${output}'` });
    assert.equal((await inspectProgram(programs[name])).state, state);
  });

test("says how to install a missing program", () =>
  assert.rejects(requireProgram({ ...programs.runc, binary: "no-such-runtime" }), {
    code: "RUNTIME_MISSING",
    message: /which is not installed\. On a host with Docker CE, /,
  }));

test("refuses unusable programs up front, and doctor rates them below a problem", async (t) => {
  const dir = install(t, {
    runc: "echo runc version 1.2.0",
    conmon: "echo missing library >&2; exit 127",
    skopeo: "echo skopeo version 1.2.2",
    etcd: "echo etcd Version: 3.3.25",
  });
  assert.deepEqual(await installedEtcd(), { HasEtcd: false, EtcdVersion: "3.3.25" });
  await assert.rejects(chooseBinaries({}, false), /requires conmon .* missing library/);
  await assert.rejects(
    new Skopeo(dir, dir, systemClock).run({ args: ["copy"], signal: t.signal }),
    /requires skopeo 1\.4 or later, but \S+ is version 1\.2\.2/,
  );
  assert.deepEqual(
    (await programFindings()).map(({ Subject, Reason, Level }) => `${Subject} ${Reason} ${Level}`),
    [
      "runc program/ok ok",
      "conmon program/broken warning",
      "skopeo program/outdated note",
      "etcd program/outdated note",
    ],
  );
  assert.equal(readFileSync(join(dir, "skopeo.log"), "utf8"), "--version\n");
});

test("crun suits containers without a custom seccomp profile or the host's /dev", () => {
  const mounting = (target: string) => ({ mounts: [{ type: "bind", source: target, target }] }) as const;
  for (const init of [{}, { seccomp: "unconfined" }, mounting("/dev/shm")]) assert.ok(suitsCrun(init));
  for (const init of [{ seccomp: "{}" }, { privileged: true }, mounting("/dev/")])
    assert.ok(!suitsCrun(init));
});

for (const [version, expected] of [
  ["1.20", "crun"],
  ["1.19.1", "runc"],
] as const)
  test(`prefers ${expected} if crun is version ${version}, which it checks once and doctor reflects`, async (t) => {
    const dir = install(t, { runc: "", conmon: "", crun: `echo crun version ${version}` });
    for (const _ of [1, 2]) assert.equal((await chooseBinaries({}, true)).runtime, join(dir, expected));
    assert.equal((await chooseBinaries({}, false)).runtime, join(dir, "runc"));
    assert.equal((await chooseBinaries({ privileged: true }, true)).runtime, join(dir, "runc"));
    const preferred = `${dir}/crun, version ${version}, preferred over runc for new containers`;
    assert.deepEqual(
      (await crunFindings(true)).map(({ Found }) => Found),
      expected === "crun" ? [preferred] : [],
    );
    assert.deepEqual(await crunFindings(false), []);
    assert.equal(readFileSync(join(dir, "crun.log"), "utf8"), "--version\n");
  });
