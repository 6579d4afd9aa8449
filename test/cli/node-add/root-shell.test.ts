import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import path from "node:path";
import { PassThrough, Readable } from "node:stream";
import { test } from "node:test";
import { RootShell } from "../../../src/cli/node-add/root-shell.ts";
import { parseSshAddress } from "../../../src/cli/ssh/ssh-address.ts";
import { type FakeSsh, withFakeSsh } from "../ssh/fake-ssh.ts";

function withShell(work: (shell: RootShell, ssh: FakeSsh) => Promise<void>): Promise<void> {
  return withFakeSsh("echo Welcome; umask 0", async (ssh) => {
    const environment = { env: ssh.env, stderr: new PassThrough(), terminals: () => ({ stderr: false }) };
    const shell = new RootShell(parseSshAddress("ssh://me@east"), environment);
    try {
      await shell.login();
      await work(shell, ssh);
    } finally {
      shell.close();
    }
  });
}

test("stops a script at the first error and can still run the next script", () =>
  withShell(async (shell) => {
    await assert.rejects(shell.run("try", "echo one; echo two >&2; false; echo three"), {
      code: "HOST_SETUP",
      message: "cannot try on east: one; two",
    });
    assert.equal(await shell.run("read", "cat; echo 'it is \"here\"'"), 'it is "here"');
  }));

test("uploads a large file intact to a temporary directory on the remote host", () =>
  withShell(async (shell, { dir }) => {
    const staging = await shell.temporaryDir(`${dir}/staging.XXXXXX`);
    const chunks = [Buffer.alloc(17_000_000, "exit\n"), randomBytes(1000)];
    await shell.upload(Readable.from(chunks), `${staging}/file`);
    assert.ok(readFileSync(`${staging}/file`).equals(Buffer.concat(chunks)));
    await assert.rejects(shell.run("write to a closed connection", "kill -PIPE $$"));
    assert.equal(existsSync(staging), false);
  }));

test("doesn't execute the rest of an upload as commands when the disk fills up", () =>
  withShell(async (shell, { dir }) => {
    const content = Buffer.alloc(1_000_000, `\n: > ${dir}/ran\n`);
    await assert.rejects(
      shell.upload(Readable.from(content), "/dev/full"),
      /cannot copy the package on east: the disk is full/,
    );
    assert.equal(existsSync(path.join(dir, "ran")), false);
  }));

test("suggests rerunning the command when the SSH connection drops", () =>
  withShell((shell) =>
    assert.rejects(shell.run("try", "kill -KILL $$"), {
      code: "SSH_FAILED",
      message: /^lost the SSH connection to me@east\. Run the command again/,
    }),
  ));

test("runs scripts with umask 022 regardless of the login shell's umask", () =>
  withShell(async (shell) => assert.equal(await shell.run("ask", "umask"), "0022")));

test("keeps only the tail of very long output", () =>
  withShell(async (shell) => {
    const output = await shell.run("flood", "head -c 2000000 /dev/zero | tr '\\0' x; echo end");
    assert.ok(output.endsWith("xend") && output.length < 400_000, `${output.length} characters`);
  }));
