import assert from "node:assert/strict";
import { test } from "node:test";
import { parseSshAddress } from "../../../src/cli/ssh/ssh-address.ts";
import { loginFailure } from "../../../src/cli/ssh/ssh-failure.ts";

const changedKey = `@    WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED!     @\r
Offending ED25519 key in /home/me/.ssh/known_hosts:7\r
Host key for [east]:23 has changed and you have requested strict checking.\r
Host key verification failed.\r\n`;

for (const [status, errors, output, message] of [
  [
    255,
    changedKey,
    "",
    /^the host key of east differs from the one in \/home\/me\/.ssh\/known_hosts:7, .*-R '\[east]:23'`$/,
  ],
  [
    255,
    "Host key verification failed.\r\n",
    "",
    /^ssh does not know the host key of east: run `ssh -p 23 me@east`/,
  ],
  [255, "me@east: Permission denied (publickey).\r\n", "", /^east refuses the login \(.*publickey\)\)/],
  [
    255,
    "banner\nssh: connect to host east port 23: Connection refused\r\n",
    "",
    /^cannot reach east by ssh: connect to/,
  ],
  [255, "spawn ssh ENOENT", "", /^weft needs the program ssh/],
  [255, "spawn ssh ENOENT", "", /^weft needs the program ssh/],
  [127, "bash: line 1: weft: command not found\n", "", /^east has no weft: .*`weft node add me@east:23`$/],
  [127, "zsh:1: command not found: weft\n", "", /^east has no weft/],
  [2, "weft: unknown command '__connect'; see `weft --help`\n", "", /too old for ssh/],
  [1, "sudo: a password is required\n", "", /^me@east is not root, and cannot use sudo/],
  [
    142,
    "",
    'Please login as the user "admin".\n\n',
    /status 142, and said: Please login as the user "admin"$/,
  ],
  [undefined, "", "", /has been cancelled$/],
] as const)
  test(`turns the SSH failure ${JSON.stringify((errors || output).slice(-50))} into a one-line error`, () => {
    const error = loginFailure(parseSshAddress("ssh://me@east:23?sudo"), { status, errors }, output);
    assert.match(error.message, message);
    assert.doesNotMatch(error.message, /[\r\n]/);
  });
