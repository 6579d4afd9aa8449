import assert from "node:assert/strict";
import { test } from "node:test";
import { ContainerCreate, type ContainerCreateInput } from "../../src/api/index.ts";
import { checkRequest } from "../../src/containers/container-request.ts";
import { imageWarnings, withImage } from "../../src/containers/image-defaults.ts";
import { ImageConfiguration, type ImageRecord } from "../../src/containers/images/image-record.ts";
import { hostArchitecture, type Id } from "../../src/core/index.ts";

const id = "0".repeat(64) as Id; // valid ID
const imageWith = (given: object): ImageRecord => {
  const { config } = ImageConfiguration.parse({ rootfs: {}, config: given });
  return { id, names: [], created: 0, size: 0, architecture: hostArchitecture, config, layers: [] };
};
const image = imageWith({
  ...{
    User: "ann",
    Env: ["A=image", "B=image"],
    Entrypoint: ["entry"],
    Cmd: ["cmd"],
    WorkingDir: "/app",
    StopSignal: "SIGQUIT",
  },
  ...{
    Volumes: { "/data": {} },
    ExposedPorts: { "80/tcp": {} },
    Labels: { by: "image", "weft.task": "x", "weft.stack": "y" },
  },
  Healthcheck: { Test: ["CMD", "check"], Interval: 2e9 },
});

const cases: readonly (readonly [request: ContainerCreateInput, field: string, value: unknown])[] = [
  [{}, "Command.Entrypoint", ["entry"]],
  [{}, "Command.Args", ["cmd"]],
  [{ Command: { Args: ["own"] } }, "Command.Args", ["own"]],
  [{ Command: { Entrypoint: ["own"] } }, "Command.Args", []],
  [{ Command: { Entrypoint: [], Args: ["own"] } }, "Command.Entrypoint", []],
  [{ Command: { Env: ["B=own", "C=own"] } }, "Command.Env", ["A=image", "B=own", "C=own"]],
  [{}, "Command.User", "ann"],
  [{ Command: { User: "0" } }, "Command.User", "0"],
  [{}, "Command.WorkingDir", "/app"],
  [{ Command: { WorkingDir: "/" } }, "Command.WorkingDir", "/"],
  [{}, "StopSignal", "SIGQUIT"],
  [{ StopSignal: "SIGTERM" }, "StopSignal", "SIGTERM"],
  [{ ExposedPorts: ["53/udp"] }, "ExposedPorts", ["80/tcp", "53/udp"]],
  [{ NetworkMode: "container:web" }, "ExposedPorts", []],
  [{}, "Labels", { by: "image" }],
  [{ Labels: { by: "own" } }, "Labels", { by: "own" }],
  [{}, "Command.Mounts.0.Type", "volume"],
  [{ Command: { Mounts: [{ Type: "tmpfs", Target: "/data/" }] } }, "Command.Mounts.length", 1],
  [{ Health: { Retries: 1 } }, "Health", { Args: ["check"], Interval: 2, Retries: 1 }],
  [{ Health: { Args: [] } }, "Health.Args", []],
];

test("uses the image's defaults for container options that are not set", () => {
  for (const [request, field, value] of cases) {
    const merged = withImage(ContainerCreate.parse({ Command: {}, ...request }), image);
    const found = field.split(".").reduce((part, key) => part[key], JSON.parse(JSON.stringify(merged)));
    assert.deepEqual(found, value, `${field} of ${JSON.stringify(request)}`);
  }
});

test("requires a command if the image has no default command", () => {
  assert.throws(
    () => withImage(ContainerCreate.parse({ Command: { Image: "bare" } }), imageWith({})),
    /image bare has no default command/,
  );
  assert.deepEqual(imageWarnings(image), []);
  assert.match(
    imageWarnings({ ...image, architecture: "s390x" }).join(),
    /architecture \(s390x\) does not match the host/,
  );
});

test("rejects invalid mounts and devices", () => {
  const invalid: readonly (readonly [NonNullable<ContainerCreateInput["Command"]>, RegExp])[] = [
    [{ Image: "box", Rootfs: "/" }, /both an image and a rootfs/],
    [
      {
        Mounts: [
          { Type: "tmpfs", Target: "/a" },
          { Type: "volume", Target: "/a/" },
        ],
      },
      /duplicate mount point: \/a$/,
    ],
    [{ Mounts: [{ Type: "volume", Source: "../a", Target: "/a" }] }, /invalid volume name/],
    [{ Mounts: [{ Type: "volume", Target: "a" }] }, /must be absolute/],
    [{ Mounts: [{ Type: "volume", Target: "/a", Volume: {} }] }, /volume options require a named volume/],
    [
      { Mounts: [{ Type: "volume", Source: "a", Target: "/a", Options: ["rslave"] }] },
      /invalid option "rslave"/,
    ],
    [
      { Mounts: [{ Type: "bind", Source: "/a", Target: "/a", Options: ["nocopy"] }] },
      /invalid option "nocopy"/,
    ],
    [{ Devices: [{ Source: "/dev/null", Target: "null" }] }, /invalid device "null"/],
  ];
  for (const [Command, reason] of invalid)
    assert.throws(
      () => checkRequest({ id, config: ContainerCreate.parse({ Command: { Args: ["sh"], ...Command } }) }),
      reason,
    );
});
