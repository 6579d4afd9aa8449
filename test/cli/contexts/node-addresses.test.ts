import assert from "node:assert/strict";
import { test } from "node:test";
import type { Node } from "../../../src/api/index.ts";
import { rememberNodeAddress, sshAddressOfNode } from "../../../src/cli/contexts/node-addresses.ts";
import { CliContext, processEnvironment } from "../../../src/cli/framework/context.ts";
import { parseSshAddress, sshAddressText } from "../../../src/cli/ssh/ssh-address.ts";
import { sampleNode } from "../../api/fake-service.ts";
import { withDir } from "../../api/http-fixture.ts";
import { weftAt } from "../cli-fixture.ts";

const contextWith = (env: Record<string, string>) =>
  new CliContext(Object.create(processEnvironment, { env: { value: env } }));
const addressOf = (env: Record<string, string>, node: Partial<Node>) =>
  sshAddressText(sshAddressOfNode(contextWith(env), { ...sampleNode, Self: false, ...node }));

test("derives a node's SSH address from its advertised address and the selected daemon's settings", () => {
  const env = { WEFT_HOST: "ssh://admin@a:2222?sudo" };
  const Wireguard = { PublicKey: "", Endpoint: "[2001:db8::7]:51820", Relay: false, Path: "direct" };
  assert.equal(addressOf(env, { Self: true }), env.WEFT_HOST);
  assert.equal(addressOf(env, {}), "ssh://admin@192.0.2.1:2222?sudo");
  assert.equal(addressOf(env, { Address: "2001:db8::1" }), "ssh://admin@[2001:db8::1]:2222?sudo");
  assert.equal(addressOf(env, { Wireguard }), "ssh://admin@[2001:db8::7]:2222?sudo");
  assert.equal(addressOf({ WEFT_HOST: "/run/weft.sock" }, { Wireguard }), "ssh://[2001:db8::7]");
  assert.throws(() => addressOf(env, { Address: "two words" }), /invalid address/);
});

test("prefers a remembered address, until another node is reached there", () =>
  withDir(async (HOME) => {
    const env = { HOME, WEFT_CONTEXT: "prod" };
    await weftAt("", "context create prod --host ssh://root@a".split(" "), { env });
    rememberNodeAddress(contextWith(env), "old", parseSshAddress("ssh://me@b?sudo"));
    assert.equal(addressOf(env, { Id: "old" }), "ssh://me@b?sudo");
    rememberNodeAddress(contextWith(env), "new", parseSshAddress("ssh://me@b?sudo"));
    assert.equal(addressOf(env, { Id: "old" }), "ssh://root@192.0.2.1");
  }));
