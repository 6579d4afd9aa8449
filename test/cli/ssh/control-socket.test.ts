import assert from "node:assert/strict";
import { chmodSync, chownSync, mkdirSync, renameSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { controlSocketFor } from "../../../src/cli/ssh/control-socket.ts";
import { parseSshAddress } from "../../../src/cli/ssh/ssh-address.ts";
import { sshConfigOf } from "../../../src/cli/ssh/ssh-config.ts";
import { fakeService } from "../../api/fake-service.ts";
import { withServer } from "../../api/http-fixture.ts";
import { weftAt } from "../cli-fixture.ts";
import { withFakeSsh } from "./fake-ssh.ts";

/** `ssh -G` prints the file `effective`, and claims to have read `config`. A login leaves a control socket. */
const sshScript = String.raw`cd "$HOME"
case "$*" in
  -G*) echo hostname east; cat effective; printf 'debug1: Reading configuration data %s\r\n' "$HOME/config" >&2;;
  -O*) exit;;
  *ControlMaster=auto*) touch "$(echo "$*" | sed 's/.* -S \([^ ]*\).*/\1/')";;
  *) [ -e dead ] && exit 255;;
esac`;
const privateName = `weft-ssh-${process.geteuid?.()}`;

type SocketFor = (effective?: string, env?: Record<string, string>) => string | undefined;

function withConfig(work: (socketFor: SocketFor, dir: string) => void) {
  return withFakeSsh(sshScript, async ({ env, dir }) =>
    work((effective = "", more = {}) => {
      writeFileSync(join(dir, "effective"), effective);
      const config = sshConfigOf(parseSshAddress("ssh://east"), env);
      return controlSocketFor(config, { XDG_RUNTIME_DIR: dir, ...more });
    }, dir),
  );
}

test("leaves the user's own connection sharing alone, even if it is off", () =>
  withConfig((socketFor, dir) => {
    assert.ok(socketFor("controlmaster false\ncontrolpersist no\n"));
    for (const line of ["controlmaster auto", "controlpath /mine", "controlpersist 600"])
      assert.equal(socketFor(line), undefined, line);
    for (const line of ["ControlMaster no", "  controlpath=none", 'ControlPersist "no"']) {
      writeFileSync(join(dir, "config"), `Host east\n${line}\n`);
      assert.equal(socketFor(), undefined, line);
    }
    writeFileSync(join(dir, "config"), "# ControlMaster no\nHost west\n  ControlMaster auto\n");
    assert.ok(socketFor());
  }));

test("gives each identity its own socket", () =>
  withConfig((socketFor, dir) => {
    const key = join(dir, "key");
    writeFileSync(key, "administrator");
    const sockets = [
      socketFor(),
      socketFor("user pat"),
      socketFor("identityfile /deploy_key"),
      socketFor("", { SSH_AUTH_SOCK: "/agent" }),
      socketFor(`identityfile ${key}`),
    ];
    assert.equal(socketFor(`identityfile ${key}`), sockets.at(-1));
    writeFileSync(`${key}.new`, "restricted");
    renameSync(`${key}.new`, key);
    sockets.push(socketFor(`identityfile ${key}`));
    assert.equal(new Set(sockets).size, sockets.length);
  }));

test("keeps sockets only in a private directory with a short, literal path", () =>
  withConfig((socketFor, dir) => {
    const own = join(dir, privateName);
    assert.equal(dirname(socketFor() ?? ""), own);
    assert.equal(statSync(own).mode & 0o777, 0o700);
    const parents: Record<string, (path: string) => void> = {
      open: (path) => {
        mkdirSync(path);
        chmodSync(path, 0o755);
      },
      foreign: (path) => {
        mkdirSync(path, 0o700);
        chownSync(path, 12_345, 12_345);
      },
      link: (path) => symlinkSync(own, path),
      file: (path) => writeFileSync(path, "", { mode: 0o700 }),
      "%h": () => {},
      ["long".repeat(15)]: () => {},
    };
    for (const [name, prepare] of Object.entries(parents)) {
      mkdirSync(join(dir, name));
      prepare(join(dir, name, privateName));
      assert.equal(
        dirname(socketFor("", { XDG_RUNTIME_DIR: join(dir, name), TMPDIR: dir }) ?? ""),
        own,
        name,
      );
    }
  }));

test("logs in once for several commands, and again if the shared connection fails", () =>
  withServer(fakeService().service, ({ socketPath }) =>
    withFakeSsh(sshScript, async ({ env, dir, logins }) => {
      const steps = async () => {
        const before = logins().length;
        const use = { env: { ...env, XDG_RUNTIME_DIR: dir } };
        assert.equal((await weftAt(`ssh://east${socketPath}`, ["service", "ls"], use)).stderr, "");
        return logins()
          .slice(before)
          .map(({ args }) => /-O stop|ControlMaster=auto|ProxyCommand=false/.exec(args)?.[0]);
      };
      assert.deepEqual(await steps(), ["ControlMaster=auto"]);
      assert.deepEqual(await steps(), ["ProxyCommand=false"]);
      writeFileSync(join(dir, "dead"), "");
      assert.deepEqual(await steps(), ["ProxyCommand=false", "-O stop", "ControlMaster=auto"]);
    }),
  ));
