import assert from "node:assert/strict";
import { test } from "node:test";
import { RegistryAccess, ServiceSpec } from "../../src/api/index.ts";
import { WeftError } from "../../src/core/index.ts";
import { pinImage } from "../../src/services/pin-image.ts";
import { sampleImage } from "./shipping/sample-image.ts";

const [old, now] = ["a", "b"].map((digit) => `@sha256:${digit.repeat(64)}`) as [string, string]; // one per digit
const specOf = (Image: string) => ServiceSpec.parse({ Name: "web", Container: { Command: { Image } } });

const cases = [
  ["app", undefined, "always", "responds", `app:latest${now}`],
  ["host:5000/app", undefined, "always", "responds", `host:5000/app:latest${now}`],
  ["app:1", `app:1${old}`, "always", "responds", `app:1${now}`],
  [`app:1${old}`, undefined, "always", "responds", `app:1${old}`],
  ["app:1", `app:1${old}`, "changed", "responds", `app:1${old}`],
  ["app:1", "app:1", "changed", "responds", "app:1"],
  ["app:1", `app:10${old}`, "changed", "responds", `app:1${now}`],
  ["app:1", `app:1${old}`, "never", "responds", "app:1"],
  [
    "app",
    `app:latest${old}`,
    "always",
    "is away",
    `app:latest${old}`,
    /service web keeps its current digest: no route$/,
  ],
  [
    "app:2",
    `app:1${old}`,
    "always",
    "is away",
    "app:2",
    /each node running service web will use its local image/,
  ],
  ["app", "app", "always", "is away", "app", /each node running service web will use its local image/],
] as const;

test("pins the image to a digest, and keeps the current digest if the registry is unreachable", async () => {
  for (const [image, previous, Resolve, registry, expected, warning = /^$/] of cases) {
    const digestOf = async () =>
      registry === "responds" ? now.slice(1) : Promise.reject(new Error("no route"));
    const { spec, warnings } = await pinImage(
      specOf(image),
      previous && specOf(previous),
      RegistryAccess.parse({ Resolve }),
      digestOf,
    );
    assert.equal(spec.Container.Command.Image, expected);
    assert.match(warnings.join(), warning);
  }
});

test("sends each registry only its own credentials", async () => {
  const AuthConfigs = ["docker.io", "example.org"].map((Registry) => ({
    Registry,
    Username: Registry,
    Password: "",
  }));
  const users: unknown[] = [];
  for (const image of ["example.org/app", "app", "example.com/app"])
    await pinImage(specOf(image), undefined, RegistryAccess.parse({ AuthConfigs }), async (_, login) =>
      String(users.push(login?.Username)),
    );
  assert.deepEqual(users, ["example.org", "docker.io", undefined]);
});

test("pins an image that the manager shipped, and keeps it on nodes that can run it", async () => {
  const image = { ...sampleImage(["base"]), warnings: ["careful"] };
  const { spec, warnings } = await pinImage(
    specOf("app"),
    undefined,
    RegistryAccess.parse({}),
    async () => image,
  );
  assert.deepEqual(
    [spec.Container.Command.Image, spec.Constraints, warnings],
    [`weft.local/app:latest@${image.id}`, ["node.platform.arch == amd64"], ["careful"]],
  );
});

test("fails if the manager's copy is older than the service's shipped image of that name", async () => {
  const replacing = (tag: string) =>
    pinImage(
      specOf("app"),
      specOf(`weft.local/app:${tag}${old}`),
      RegistryAccess.parse({}),
      (_, __, options) => {
        throw new WeftError("IMAGE_UNAVAILABLE", `older than @${options?.currentId}`, {
          details: { isOutdated: true },
        });
      },
    );
  await assert.rejects(replacing("latest"), { message: `older than ${old}` });
  await assert.rejects(replacing("2"), { message: "older than @undefined" });
});
