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
    /^the host key for east does not match the one in \/home\/me\/.ssh\/known_hosts:7\. .*-R '\[east]:23'`$/,
  ],
  [255, "Host key verification failed.\r\n", "", /^unknown SSH host key for east\. Run `ssh -p 23 me@east`/],
  [
    255,
    "me@east: Permission denied (publickey).\r\n",
    "",
    /^SSH authentication to east failed \(.*publickey\)\)/,
  ],
  [
    255,
    "banner\nssh: connect to host east port 23: Connection refused\r\n",
    "",
    /^cannot reach east over SSH: connect to/,
  ],
  [255, "spawn ssh ENOENT", "", /^cannot connect to east: ssh not found/],
  [255, "spawn ssh ENOENT", "", /^cannot connect to east: ssh not found/],
  [
    127,
    "bash: line 1: weft: command not found\n",
    "",
    /^weft is not installed on east\. .*`weft node add me@east:23`, adding --init if/,
  ],
  [127, "zsh:1: command not found: weft\n", "", /^weft is not installed on east/],
  [1, "sudo: a password is required\n", "", /^me@east is not root and cannot use sudo/],
  [142, "", 'Please login as the user "admin".\n\n', /code 142 \(Please login as the user "admin"\)$/],
  [undefined, "", "", /was canceled$/],
] as const)
  test(`turns the SSH failure ${JSON.stringify((errors || output).slice(-50))} into a one-line error`, () => {
    const error = loginFailure(parseSshAddress("ssh://me@east:23?sudo"), { status, errors }, output);
    assert.match(error.message, message);
    assert.doesNotMatch(error.message, /[\r\n]/);
  });
