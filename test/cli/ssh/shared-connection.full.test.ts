// Reuses connections with real ssh and sshd.

import assert from "node:assert/strict";
import { appendFileSync, globSync, readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { WeftError } from "../../../src/core/index.ts";
import { fakeService } from "../../api/fake-service.ts";
import { withServer } from "../../api/http-fixture.ts";
import { runProgram } from "../../support/peers/programs.ts";
import { type Sshd, withSshd } from "../../support/peers/sshd.ts";

interface Client extends Sshd {
  /** Runs a script, where `$SOCKET` is the first control socket. Resolves once its stdout and stderr close. */
  sh(script: string): Promise<string>;
}

function withClient(work: (client: Client) => Promise<void>): Promise<void> {
  const { service } = fakeService({
    removeSecret: () => Promise.reject(new WeftError("READ_ONLY", "you have read-only access")),
  });
  return withServer(service, ({ socketPath }) =>
    withSshd((sshd) => {
      const sh = (script: string) => {
        const [SOCKET = ""] = globSync(`${sshd.dir}/weft-ssh-*/*`);
        const env = Object.entries({ ...sshd.env, SOCKET, WEFT_HOST: `ssh://127.0.0.1${socketPath}` });
        const args = ["-i", ...env.map((entry) => entry.join("=")), "sh", "-ec", `cd; ${script}`];
        return runProgram(sshd.netns.path, "env", args);
      };
      return work({ ...sshd, sh });
    }),
  );
}

const masterPid = "$(ssh -O check -S $SOCKET 127.0.0.1 2>&1 | tr -cd 0-9)";

test("commands share one login, which doesn't keep their output open", () =>
  withClient(async ({ sh, logins }) => {
    for (let run = 0; run < 3; run++) assert.match(await sh("weft service ls"), /web/);
    assert.equal(logins(), 1);
  }));

test("logs in again if the master was killed, or the host stopped responding to it", () =>
  withClient(async ({ sh, logins }) => {
    await sh("weft service ls");
    assert.match(await sh(`kill -KILL ${masterPid}; weft service ls`), /web/);
    assert.equal(logins(), 2);
    await sh("ssh -S $SOCKET 127.0.0.1 'echo $PPID > session'");
    assert.match(await sh("ssh -S none 127.0.0.1 'kill -STOP $(cat session)'; weft service ls"), /web/);
    await sh("weft service ls");
    assert.equal(logins(), 4);
  }));

test("a key with a forced command doesn't use another key's login", () =>
  withClient(async ({ sh, dir }) => {
    await sh("weft service ls; ssh-keygen -q -t ed25519 -N '' -f deploy_key");
    const forced = `restrict,command="echo only deploys >&2; exit 2"`;
    appendFileSync(`${dir}/authorized_keys`, `${forced} ${readFileSync(`${dir}/deploy_key.pub`, "utf8")}`);
    await sh("sed -i.first s,/key,/deploy_key, ssh_config");
    await assert.rejects(sh("weft service ls"), /only deploys/);
    assert.match(await sh("mv ssh_config.first ssh_config; weft service ls"), /web/);
    await assert.rejects(sh("cp deploy_key key; cp deploy_key.pub key.pub; weft service ls"), /only deploys/);
  }));

test("logs in again after advising the user to join a group", () =>
  withClient(async ({ sh, logins }) => {
    await assert.rejects(sh("weft secret rm key"), /read-only access/);
    await sh("weft service ls");
    assert.equal(logins(), 2);
  }));

test("follows the user's own settings", () =>
  withClient(async ({ sh, dir, logins }) => {
    const base = readFileSync(`${dir}/ssh_config`, "utf8");
    for (const [settings, expected] of [
      ["ControlMaster no", 2],
      ["ControlPath none", 2],
      [`ControlMaster auto\nControlPath ${dir}/mine\nControlPersist 60`, 1],
    ] as const) {
      writeFileSync(`${dir}/ssh_config`, `${base}Include ${dir}/more\n`);
      writeFileSync(`${dir}/more`, `${settings}\n`);
      const before = logins();
      await sh("weft service ls; weft service ls");
      assert.deepEqual([logins() - before, globSync(`${dir}/weft-ssh-*`)], [expected, []], settings);
    }
  }));
