import assert from "node:assert/strict";
import { test } from "node:test";
import { fullName, parseImageName, registryOf, shortName } from "../../../../src/containers/images/index.ts";

const digest = `sha256:${"0".repeat(64)}`;

test("normalizes image references to a canonical full name and short name", () => {
  for (const [text, full, short = full] of [
    ["nginx", "docker.io/library/nginx:latest", "nginx:latest"],
    ["index.docker.io/nginx:1.27-Alpine", "docker.io/library/nginx:1.27-Alpine", "nginx:1.27-Alpine"],
    ["team/frontend_image", "docker.io/team/frontend_image:latest", "team/frontend_image:latest"],
    ["library/a/b", "docker.io/library/a/b:latest", "library/a/b:latest"],
    ["localhost/app", "localhost/app:latest"],
    ["localhost:5000", "docker.io/library/localhost:5000", "localhost:5000"],
    ["Node1:5000/a/b:2", "node1:5000/a/b:2"],
    ["[fd00::1]:5000/app", "[fd00::1]:5000/app:latest"],
    [`example.org/app:1@${digest}`, `example.org/app@${digest}`],
  ] as const)
    assert.deepEqual([fullName(parseImageName(text)), shortName(full)], [full, short]);
});

test("rejects invalid image names so they cannot inject paths or skopeo options", () => {
  for (const text of [
    "",
    "Nginx",
    "./server",
    "/bin/sh",
    "-x",
    "a b",
    "a:",
    "a//b",
    "a/../b",
    "a@sha256:12",
    "a?b",
    "a".repeat(256),
    "x_y.z/a",
  ])
    assert.throws(() => parseImageName(text), { code: "INVALID_NAME" }, text);
});

test("accepts a URL as a registry name", () => {
  assert.deepEqual(["https://index.docker.io/v1/", "http://Node1:5000/", "ghcr.io"].map(registryOf), [
    "docker.io",
    "node1:5000",
    "ghcr.io",
  ]);
});
