import assert from "node:assert/strict";
import { test } from "node:test";
import { withNodeLogin } from "../../../src/containers/images/index.ts";
import { WeftError } from "../../../src/core/index.ts";
import { FakeHelpers, respond, respondNotFound } from "./registry/fake-helpers.ts";

const stored = { Registry: "example.org", Username: "ann", Password: "stored" };
const fresh = respond("ann", "fresh");

for (const [name, script, given, accepted, tried, error] of [
  ["prefers the helper to stored credentials", fresh, stored, "fresh", ["fresh"]],
  [
    "falls back to stored credentials if the helper's are rejected",
    fresh,
    stored,
    "stored",
    ["fresh", "stored"],
  ],
  ["uses stored credentials if the helper fails", "exit 1", stored, "stored", ["stored"]],
  ["pulls a public image if the helper fails", "exit 1", undefined, "none", ["none"]],
  [
    "names a failed helper",
    "exit 1",
    stored,
    "",
    ["stored"],
    /docker-credential-x failed .*; stored denied$/,
  ],
  [
    "names a helper without credentials",
    respondNotFound,
    undefined,
    "",
    ["none"],
    /x returned no credentials; none denied$/,
  ],
  [
    "reports the error for the helper's credentials",
    fresh,
    stored,
    "",
    ["fresh", "stored"],
    /x returned credentials; fresh denied$/,
  ],
] as const)
  test(name, async (t) => {
    new FakeHelpers(t).onProcessPath().add("x", script);
    const passwords: string[] = [];
    const result = withNodeLogin({ "Example.org": "x" }, "example.org", given, async (login) => {
      const password = login?.Password ?? "none";
      passwords.push(password);
      if (password !== accepted) throw new WeftError("IMAGE_UNAVAILABLE", `${password} denied`);
    });
    await (error === undefined ? result : assert.rejects(result, error));
    assert.deepEqual(passwords, tried);
  });

test("runs a helper only for the registry that it is configured for", async (t) => {
  const helpers = new FakeHelpers(t).onProcessPath();
  helpers.add("x", fresh);
  for (const registry of ["example.org:5000", "sub.example.org", "example.org.test", "x", "constructor"])
    assert.equal(
      await withNodeLogin({ "example.org": "x" }, registry, undefined, async (login) => login),
      undefined,
    );
  assert.deepEqual(helpers.calls(), []);
});
