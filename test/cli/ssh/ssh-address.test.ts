import assert from "node:assert/strict";
import { test } from "node:test";
import { parseSshAddress, sshAddressText, sshLine } from "../../../src/cli/ssh/ssh-address.ts";

for (const [text, line] of [
  ["ssh://east", "ssh east"],
  ["ssh://root@a.example.org:2222", "ssh -p 2222 root@a.example.org"],
  ["ssh://me@corp.example@[2001:db8::1]/run/other/weft.sock?sudo", "ssh me@corp.example@2001:db8::1"],
] as const)
  test(`converts ${text} to ${line}`, () => {
    assert.equal(sshLine(parseSshAddress(text)), line);
    assert.equal(sshAddressText(parseSshAddress(text)), text);
  });

test("rejects malformed addresses and those that could inject ssh options or shell commands", () => {
  const invalid = [
    "",
    "-oProxyCommand=x",
    "-l@east",
    "me@-x",
    "a b",
    "a;b",
    "$(x)@a",
    "a/x y",
    "a\n",
    "a:0",
    "a:65536",
    "::1",
    "a?x",
  ];
  for (const text of invalid) assert.throws(() => parseSshAddress(`ssh://${text}`), /invalid address/, text);
});

test("rejects a URL that contains a password, and keeps the password out of the error", () => {
  assert.throws(() => parseSshAddress("ssh://me:hunter2@east"), {
    message: /^SSH addresses cannot include a password[^2]*$/,
  });
});

test("quotes a suggested ssh command for both the local and remote shell", () => {
  assert.equal(
    sshLine(parseSshAddress("ssh://east"), ["weft", "a b"]),
    String.raw`ssh east weft ''\''a b'\'''`,
  );
});
