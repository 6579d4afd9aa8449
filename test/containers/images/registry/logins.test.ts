import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { findLogin, removeLogin, saveLogin } from "../../../../src/containers/images/index.ts";

test("looks for registry credentials in weft's config first, then Docker's, then Podman's", (t) => {
  const HOME = mkdtempSync(join(tmpdir(), "weft-home-"));
  t.after(() => rmSync(HOME, { recursive: true }));
  const variables = { HOME, XDG_RUNTIME_DIR: join(HOME, "run") };
  const write = (path: string, content: string) => {
    mkdirSync(dirname(join(HOME, path)), { recursive: true });
    writeFileSync(join(HOME, path), content);
  };
  const user = (registry = "docker.io", repository = "a") =>
    findLogin({ registry, repository }, variables)?.Username;
  assert.equal(user(), undefined);
  write("run/containers/auth.json", JSON.stringify({ auths: { "docker.io": { auth: btoa("podman:p") } } }));
  write(
    ".docker/config.json",
    JSON.stringify({ credsStore: "pass", auths: { "https://index.docker.io/v1/": {} } }),
  );
  assert.equal(user(), "podman");
  write(
    ".docker/config.json",
    JSON.stringify({ auths: { "https://index.docker.io/v1/": { auth: btoa("docker:p") } } }),
  );
  assert.deepEqual([user(), user("ghcr.io")], ["docker", undefined]);

  write(
    ".docker/config.json",
    JSON.stringify({ auths: { "docker.io": { auth: btoa("0:"), identitytoken: "t" } } }),
  );
  assert.equal(user(), "<token>");
  write(".docker/config.json", JSON.stringify({ auths: { "docker.io": { auth: btoa("docker:p") } } }));

  const login = { Registry: "docker.io", Username: "own", Password: "a:b" };
  assert.equal(statSync(saveLogin(login, variables)).mode & 0o777, 0o600);
  assert.deepEqual(findLogin({ registry: "docker.io", repository: "a" }, variables), login);
  assert.deepEqual(
    [removeLogin("docker.io", variables), removeLogin("docker.io", variables), user()],
    [true, false, "docker"],
  );

  const teams = ["quay.io", "quay.io/a", "quay.io/a/b"].map((server) => [
    server,
    { auth: btoa(`${server}:p`) },
  ]);
  write("run/containers/auth.json", JSON.stringify({ auths: Object.fromEntries(teams) }));
  write(".docker/config.json", "broken");
  assert.deepEqual(
    ["ab", "a/x", "a/b"].map((repository) => user("quay.io", repository)),
    ["quay.io", "quay.io/a", "quay.io/a/b"],
  );

  write(".config/weft/auth.json", '{"auths": secret');
  assert.throws(
    user,
    /^WeftError: \S+auth.json is not valid JSON\. Fix the file, or remove it and log in again$/,
  );
});
