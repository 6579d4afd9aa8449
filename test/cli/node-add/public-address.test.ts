import assert from "node:assert/strict";
import { test } from "node:test";
import { publicAddress } from "../../../src/cli/node-add/public-address.ts";
import { parseSshAddress } from "../../../src/cli/ssh/ssh-address.ts";
import { withFakeSsh } from "../ssh/fake-ssh.ts";

for (const [configuration, address] of [
  ["hostname 203.0.113.7", "203.0.113.7"],
  ["hostname 2001:db8::7", "2001:db8::7"],
  ["hostname 127.0.0.1", undefined],
  ["hostname 10.0.0.7\nproxyjump gate", undefined],
] as const)
  test(`resolves SSH config ${JSON.stringify(configuration)} to ${address ?? "no usable address"}`, () =>
    withFakeSsh(`echo 'user me\n${configuration}'; exit`, async (ssh) => {
      assert.equal(await publicAddress(parseSshAddress("ssh://east"), ssh), address);
    }));
