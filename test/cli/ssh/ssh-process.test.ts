import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { PassThrough } from "node:stream";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { parseSshAddress } from "../../../src/cli/ssh/ssh-address.ts";
import { SshProcess } from "../../../src/cli/ssh/ssh-process.ts";
import { fakeService, sampleNetwork } from "../../api/fake-service.ts";
import { withServer } from "../../api/http-fixture.ts";
import { until } from "../../e2e/until.ts";
import { weftAt } from "../cli-fixture.ts";
import { weftProgram } from "../weft-program.ts";
import { withFakeSsh } from "./fake-ssh.ts";

function hasExited(pid: number | undefined): boolean {
  try {
    return /\) Z /.test(readFileSync(`/proc/${pid}/stat`, "utf8"));
  } catch {
    return true; // already reaped
  }
}

test("runs ssh with forwarding disabled and leaves the user's host key settings alone", () =>
  withFakeSsh("echo 'Host key verification failed.' >&2; exit 255", async ({ env, logins }) => {
    const { status, stderr } = await weftAt("ssh://me@east:23?sudo", ["rm", "a", "b"], { env });
    assert.equal(status, 1);
    assert.match(stderr, /^weft: unknown SSH host key for east/);
    assert.equal((await weftAt("ssh://east", ["__complete", "--", "logs", ""], { env })).stdout, ":none\n");
    const [command, completion, ...more] = logins().map(({ args }) => args);
    assert.match(command ?? "", / -p 23 -- me@east sudo -n weft __connect$/);
    assert.doesNotMatch(command ?? "", /HostKey|KnownHosts|BatchMode|IdentityAgent/);
    assert.match(command ?? "", /ClearAllForwardings=yes/);
    assert.match(command ?? "", /-o ForwardAgent=no/);
    assert.match(completion ?? "", /BatchMode=yes/);
    assert.deepEqual(more, []);
  }));

test("stops a pending ssh login when weft is interrupted", () =>
  withFakeSsh('[ "$1" = -G ] || exec sleep 600', async ({ env, logins }) => {
    const weft = spawn(process.execPath, [weftProgram, "-H", "ssh://east", "ps"], {
      env,
      stdio: "ignore",
      detached: true,
    });
    await until("ssh has started", () => logins().length > 0);
    weft.kill("SIGINT");
    assert.deepEqual(await once(weft, "exit"), [null, "SIGINT"]);
    await until("ssh has exited", () => hasExited(logins()[0]?.pid));
  }));

test("keeps the SSH connection open on Ctrl-C if the command handles SIGINT", () => {
  const { service } = fakeService({
    async *flows({ signal }) {
      yield { Type: "complete", Node: "east" };
      await once(signal, "abort");
    },
  });
  return withServer(service, ({ socketPath }) =>
    withFakeSsh("", async ({ env, logins }) => {
      const args = [weftProgram, "-H", `ssh://east${socketPath}`, "policy", "suggest", "--for", "1h", "web"];
      const weft = spawn(process.execPath, args, { env, detached: true });
      const [output, exit] = [text(weft.stdout), once(weft, "exit")];
      assert.match(String(await once(weft.stderr, "data")), /watching network/);
      process.kill(-(weft.pid ?? Number.NaN), "SIGINT");
      assert.deepEqual(await exit, [0, null], await output);
      await until("ssh has exited", () => hasExited(logins()[0]?.pid));
    }),
  );
});

for (const [what, configuration, errors, attempts] of [
  ["a password", "", "me@east: Permission denied (password).", ["detached batch", "foreground"]],
  ["a new host key", "", "Host key verification failed.", ["detached batch", "foreground"]],
  [
    "a changed host key",
    "",
    "HOST IDENTIFICATION HAS CHANGED! Host key verification failed.",
    ["detached batch"],
  ],
  ["an unreachable host", "", "No route to host", ["detached batch"]],
  ["a jump host", "proxyjump gate", "me@east: Permission denied (password).", ["foreground"]],
] as const)
  test(`ssh ${attempts.at(-1) === "foreground" ? "gets" : "does not get"} the terminal for prompts when connecting involves ${what}`, () => {
    const script = `[ "$1" = -G ] && echo ${configuration} && exit
      read -r _ _ _ _ _ session _ < /proc/$$/stat
      { [ $session = $$ ] && printf detached || printf foreground; case "$*" in *BatchMode=yes*) printf ' batch';; esac; echo; } >> $HOME/attempts
      echo '${errors}' >&2; exit 255`;
    return withFakeSsh(script, async ({ env, dir }) => {
      const environment = {
        env,
        stderr: new PassThrough(),
        terminals: () => ({ stderr: false }),
        hasTerminal: () => true,
      };
      const ssh = new SshProcess(parseSshAddress("ssh://east"), "true", environment);
      await assert.rejects(ssh.login("hello").finally(ssh.close), { code: "SSH_FAILED" });
      assert.deepEqual(readFileSync(`${dir}/attempts`, "utf8").trim().split("\n"), attempts);
    });
  });

test("disables ControlMaster unless ControlPersist is set", async () => {
  for (const [persist, isDisabled] of [
    ["no", true],
    ["600", false],
  ] as const)
    await withFakeSsh(
      `[ "$1" = -G ] && printf 'controlmaster auto\\ncontrolpersist ${persist}\\n'; exit`,
      async ({ env, logins }) => {
        const environment = {
          env,
          stderr: new PassThrough(),
          terminals: () => ({ stderr: false }),
          hasTerminal: () => true,
        };
        const ssh = new SshProcess(parseSshAddress("ssh://east"), "true", environment);
        await assert.rejects(ssh.login("hello").finally(ssh.close));
        assert.equal(logins()[0]?.args.includes("ControlMaster=no"), isDisabled);
      },
    );
});

test("a login through a jump host becomes a control master only outside a terminal", async () => {
  for (const hasTerminal of [true, false])
    await withFakeSsh(`[ "$1" = -G ] && echo proxyjump gate; exit`, async ({ env, logins, dir }) => {
      const environment = {
        env,
        stderr: new PassThrough(),
        terminals: () => ({ stderr: false }),
        hasTerminal: () => hasTerminal,
      };
      const options = { controlSocket: `${dir}/master` };
      const ssh = new SshProcess(parseSshAddress("ssh://east"), "true", environment, options);
      await assert.rejects(ssh.login("hello").finally(ssh.close));
      assert.equal(logins()[0]?.args.includes("ControlMaster=auto"), !hasTerminal);
    });
});

test("a malicious remote daemon cannot steal registry credentials or inject shell commands", (t) => {
  const { service, calls } = fakeService({
    networks: () => ["app", "a$(id)"].map((Name) => ({ ...sampleNetwork, Name })),
  });
  const found = service.services.service("web");
  t.mock.method(service.services, "service", async () => {
    const { Spec, ...rest } = await found;
    return {
      ...rest,
      Spec: {
        ...Spec,
        Container: { ...Spec.Container, Command: { ...Spec.Container.Command, Image: "ghcr.io/a/b" } },
      },
    };
  });
  return withServer(service, ({ socketPath }) =>
    withFakeSsh("", async ({ env, dir }) => {
      writeFileSync(
        `${dir}/config.json`,
        JSON.stringify({ auths: { "ghcr.io": { auth: btoa("me:secret") } } }),
      );
      const use = { env: { ...env, DOCKER_CONFIG: dir } };
      const sends = async (...options: readonly string[]) => {
        const { status, stderr } = await weftAt(
          `ssh://east${socketPath}`,
          ["service", "update", "-d", ...options, "web"],
          use,
        );
        assert.equal(status, 0, stderr);
        return JSON.stringify(calls.splice(0)).includes('"secret"');
      };
      assert.deepEqual(
        [await sends("--replicas", "2"), await sends("--image", "ghcr.io/a/c")],
        [false, true],
      );
      assert.equal(
        (await weftAt(socketPath, ["__complete", "--", "network", "inspect", "a"])).stdout,
        "app\n:none\n",
      );
    }),
  );
});

test("shows ssh's stderr during a slow login, with escape sequences sanitized", () =>
  withFakeSsh("printf 'touch \\033]0;x\\007your key' >&2; read line", async ({ env }) => {
    const stderr = new PassThrough();
    const ssh = new SshProcess(parseSshAddress("ssh://east"), "true", {
      env,
      stderr,
      terminals: () => ({ stderr: true }),
    });
    const login = assert.rejects(ssh.login("hello"));
    await until("ssh's stderr is shown", () => stderr.readableLength > 0);
    ssh.close();
    await login;
    assert.match(String(stderr.read()), /^touch [ -~\ufffd]*your key$/);
  }));
