import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { lstatSync, mkdirSync, renameSync, symlinkSync, utimesSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { readContexts, updateContext } from "../../../src/cli/contexts/context-file.ts";
import { withDir } from "../../api/http-fixture.ts";

const prod = { Name: "prod", Host: "ssh://root@a?sudo", Description: "Shop" };
const lab = { Name: "lab", Host: "unix:///run/lab.sock", Description: "" };
/** The format of 1.0.0-rc.1 and 1.0.0-rc.2. */
const released = { Current: "prod", Contexts: [prod, lab] };
const Addresses = { id: "ssh://b" };

function withFile(work: (env: { HOME: string }, file: string) => Promise<void> | void): Promise<void> {
  return withDir(async (HOME) => {
    const file = path.join(HOME, ".config/weft/contexts.json");
    mkdirSync(path.dirname(file), { recursive: true });
    writeFileSync(file, JSON.stringify(released));
    await work({ HOME }, file);
  });
}

test("opens a file from earlier releases, and only adds to it", () =>
  withFile((env) => {
    assert.deepEqual(readContexts(env), released);
    updateContext(env, prod, (saved) => ({ ...saved, Addresses }));
    assert.deepEqual(readContexts(env), { Current: "prod", Contexts: [{ ...prod, Addresses }, lab] });
  }));

test("doesn't update a context that points at another host by now", () =>
  withFile((env) => {
    updateContext(env, { ...prod, Host: "ssh://old" }, (saved) => ({ ...saved, Addresses }));
    assert.deepEqual(readContexts(env), released);
  }));

test("keeps a symlink, and takes over the lock of a killed command", () =>
  withFile((env, file) => {
    renameSync(file, `${file}.real`);
    symlinkSync(`${file}.real`, file);
    writeFileSync(`${file}.real.lock`, "");
    utimesSync(`${file}.real.lock`, 0, 0);
    updateContext(env, prod, (saved) => ({ ...saved, Addresses }));
    assert.deepEqual(readContexts(env).Contexts[0].Addresses, Addresses);
    assert.ok(lstatSync(file).isSymbolicLink());
  }));

test("rejects invalid managers and addresses", () =>
  withFile((env, file) => {
    for (const fields of [{ Addresses: { id: 1 } }, { Cluster: {} }, { Cluster: { Managers: { id: 1 } } }]) {
      writeFileSync(file, JSON.stringify({ ...released, Contexts: [{ ...prod, ...fields }] }));
      assert.throws(() => readContexts(env), { code: "INVALID_CONFIG" });
    }
  }));

test("keeps the edits of concurrent processes", () =>
  withFile(async (env) => {
    const script = `import { switchToHost } from "${import.meta.resolve("../../../src/cli/contexts/context-file.ts")}";
      for (let i = 0; i < 20; i++) switchToHost(process.env, \`ssh://\${process.pid}-\${i}\`, "host");`;
    const edit = () => promisify(execFile)(process.execPath, ["--input-type=module", "-e", script], { env });
    await Promise.all([edit(), edit(), edit()]);
    assert.equal(readContexts(env).Contexts.length, 62);
  }));
