// Tests how the CLI uses the credential helpers in Docker's configuration, against a fake daemon.
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { findLogins, saveLogin } from "../../src/containers/images/index.ts";
import { WeftError } from "../../src/core/index.ts";
import { FakeHelpers, respond, respondNotFound } from "../containers/images/registry/fake-helpers.ts";
import { type CliTestOptions, weft } from "./cli-fixture.ts";

function userWith(t: TestContext, config: object) {
  const helpers = new FakeHelpers(t);
  for (const name of ["store", "cloud"]) helpers.add(name, respond(name, "hush"));
  helpers.add("empty", respondNotFound);
  helpers.add("broken", "exit 1");
  helpers.writeDockerConfig(config);
  const run = (line: string, options: CliTestOptions = {}) =>
    weft(line.split(" "), { env: helpers.env, ...options });
  return { helpers, run, authFile: join(helpers.env.HOME, ".config/weft/auth.json") };
}

const auths = { "example.org": { auth: btoa("docker:p") } };
const saved = { Registry: "example.org", Username: "weft", Password: "p" };

for (const [name, config, hasSaved, expected] of [
  [
    "credHelpers overrides credsStore",
    { credsStore: "store", credHelpers: { "example.org": "cloud" } },
    false,
    "cloud",
  ],
  [
    "credsStore covers other registries",
    { credsStore: "store", credHelpers: { "example.com": "cloud" } },
    false,
    "store",
  ],
  [
    "an empty credHelpers entry selects the file",
    { credsStore: "store", credHelpers: { "example.org": "" } },
    false,
    "docker",
  ],
  ["a helper hides Docker's file", { credsStore: "empty" }, false, undefined],
  ["a helper overrides an earlier weft login", { credsStore: "store" }, true, "store"],
  ["weft's file applies if the helper has nothing", { credsStore: "empty" }, true, "weft"],
  ["weft's file applies if the helper fails", { credsStore: "broken" }, true, "weft"],
] as const)
  test(name, async (t) => {
    const { env } = userWith(t, { ...config, auths }).helpers;
    if (hasSaved) saveLogin(saved, env);
    const { logins } = await findLogins([{ registry: "example.org", repository: "app" }], env);
    assert.equal(logins[0]?.Username, expected);
  });

test("stack deploy asks once for each registry that it needs", async (t) => {
  const credHelpers = { "https://index.docker.io/v1/": "cloud", "unused.example": "cloud" };
  const { helpers, run } = userWith(t, { credsStore: "store", credHelpers });
  const images = [
    "nginx",
    "redis",
    "example.org/a",
    "example.org/b",
    `pinned.example/a@sha256:${"1".repeat(64)}`,
  ];
  const input = JSON.stringify({
    services: Object.fromEntries(images.map((image, at) => [`s${at}`, { image }])),
  });
  await run("stack deploy -d -c - --resolve-image never app", { input });
  assert.deepEqual(helpers.calls(), []);
  const { calls, stderr } = await run("stack deploy -d -c - app", { input });
  assert.deepEqual(helpers.calls().sort(), [
    "cloud get https://index.docker.io/v1/",
    "store get example.org",
  ]);
  assert.match(
    JSON.stringify(calls),
    /"Registry":"docker.io","Username":"cloud".*"Registry":"example.org","Username":"store"/,
  );
  assert.doesNotMatch(stderr, /credential/);
});

test("create asks a helper only if the image is missing", async (t) => {
  const { helpers, run } = userWith(t, { credsStore: "store" });
  await run("create example.org/a");
  assert.deepEqual(helpers.calls(), []);
  const image = () => {
    throw new WeftError("IMAGE_NOT_FOUND", "no");
  };
  const { calls } = await run("create example.org/a", { service: { image } });
  assert.match(JSON.stringify(calls.find(([name]) => name === "pullImage")), /"Password":"hush"/);
});

test("a broken helper doesn't stop a public image, and is named for a private one", async (t) => {
  const { run } = userWith(t, { credsStore: "missing" });
  const pulled = await run("pull -q nginx");
  assert.deepEqual([pulled.status, pulled.stderr], [0, ""]);
  async function* pullImage() {
    yield { Step: "", Bytes: 0, Error: "unauthorized" };
  }
  assert.match(
    (await run("pull private", { service: { pullImage } })).stderr,
    /docker-credential-missing is not on the PATH; unauthorized/,
  );
  const created = await run("service create -d --name web nginx");
  assert.equal(created.status, 0);
  assert.match(created.stderr, /warning: docker-credential-missing is not on the PATH/);
});

test("login moves credentials to the helper, and logout erases them", async (t) => {
  const { helpers, run, authFile } = userWith(t, { credsStore: "store" });
  saveLogin(saved, helpers.env);
  assert.match((await run("login -u ann -p hush example.org")).stdout, /stored by docker-credential-store/);
  assert.deepEqual(JSON.parse(readFileSync(authFile, "utf8")), { auths: {} });
  assert.match((await run("logout example.org")).stdout, /^Removed/);
  assert.deepEqual(helpers.calls(), [
    'store store {"ServerURL":"example.org","Username":"ann","Secret":"hush"}',
    "store get example.org",
    "store erase example.org",
  ]);
  helpers.add("store", respondNotFound);
  assert.match((await run("logout example.org")).stdout, /^Not logged in/);
});

test("login doesn't fall back to plain text if the helper fails", async (t) => {
  const { run, authFile } = userWith(t, { credsStore: "broken" });
  const { status, stderr } = await run("login -u ann -p hush example.org");
  assert.match(stderr, /docker-credential-broken failed to store credentials/);
  assert.deepEqual([status, existsSync(authFile)], [1, false]);
});
