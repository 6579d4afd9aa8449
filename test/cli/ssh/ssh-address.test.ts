import assert from "node:assert/strict";
import { test } from "node:test";
import { parseSshAddress, sshAddressText, sshLine } from "../../../src/cli/ssh/ssh-address.ts";

for (const [text, line] of [
  ["ssh://east", "ssh east"],
  ["ssh://root@a.example.org:2222", "ssh -p 2222 root@a.example.org"],
  ["ssh://me@corp.example@[2001:db8::1]/run/other/weft.sock?sudo", "ssh me@corp.example@2001:db8::1"],
] as const)
  test(`${text} is reached by ${line}`, () => {
    assert.equal(sshLine(parseSshAddress(text)), line);
    assert.equal(sshAddressText(parseSshAddress(text)), text);
  });

test("an address has nothing that ssh or a shell could take for a command", () => {
  const wrong = [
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
  for (const text of wrong) assert.throws(() => parseSshAddress(`ssh://${text}`), /invalid address/, text);
});

test("the refusal of a password does not repeat it", () => {
  assert.throws(() => parseSshAddress("ssh://me:hunter2@east"), {
    message: /^an ssh address cannot have a password[^2]*$/,
  });
});

test("a line for the user is quoted for both shells", () => {
  assert.equal(
    sshLine(parseSshAddress("ssh://east"), ["weft", "a b"]),
    String.raw`ssh east weft ''\''a b'\'''`,
  );
});
