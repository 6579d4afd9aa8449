import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { VolumeCreate } from "../../../src/api/index.ts";
import { Volumes } from "../../../src/containers/volumes/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";
import { isMountPoint, sys } from "../../../src/linux/kernel/index.ts";

const volume = (Name: string, Options = {}, Labels = {}) => VolumeCreate.parse({ Name, Options, Labels });

function volumeTest(
  name: string,
  work: (volumes: Volumes, root: string, used: Set<string>) => Promise<void>,
): void {
  test(name, async () => {
    const root = mkdtempSync(join(tmpdir(), "weft-volumes-"));
    const used = new Set<string>();
    const usersOf = (one: string) => (used.has(one) ? ["web"] : []);
    sys.mount("tmpfs", root, "tmpfs", 0, "size=4m");
    try {
      await work(
        new Volumes({
          root,
          records: new MemoryStore(),
          usersOf,
          reserved: async () => new Map([["bound", "db"]]),
          nodeName: () => "host1",
          clock: { now: () => 0 },
        }),
        root,
        used,
      );
    } finally {
      sys.umount(root, sys.MNT_DETACH);
      rmSync(root, { recursive: true });
    }
  });
}

volumeTest(
  "keeps a volume's files until it is removed, and rejects removal while it is in use",
  async (volumes, root, used) => {
    const path = await volumes.open(volume("data"));
    writeFileSync(join(path, "row"), "1");
    assert.equal(statSync(join(root, "volumes")).mode & 0o777, 0o700);
    await volumes.release("data");
    await volumes.createVolume(volume("cache", {}, { kind: "cache" }));
    await volumes.createVolume(volume("other"));
    used.add("data");
    await assert.rejects(volumes.removeVolume("data"), /in use by container web/);
    assert.deepEqual(await volumes.pruneVolumes({ label: ["kind"] }), { VolumesDeleted: ["cache"] });
    assert.deepEqual(await volumes.pruneVolumes({ dangling: ["false"] }), { VolumesDeleted: ["other"] });
    assert.deepEqual(readdirSync(await volumes.open(volume("data"))), ["row"]);
    used.clear();
    await volumes.removeVolume("data");
    assert.deepEqual([volumes.volumes({}), readdirSync(join(root, "volumes"))], [[], []]);
    assert.throws(() => volumes.volume("data"), { code: "VOLUME_NOT_FOUND" });
  },
);

volumeTest("keeps a tmpfs volume mounted only while it is in use", async (volumes, _, used) => {
  const request = volume("cache", { type: "tmpfs", device: "tmpfs", o: "size=1m,noexec,nosuid,nodev" });
  const path = await volumes.open(request);
  writeFileSync(join(path, "shared"), "");
  used.add("cache");
  await volumes.release("cache");
  assert.deepEqual(readdirSync(await volumes.open(volume("cache"))), ["shared"]);
  assert.match(
    readFileSync("/proc/self/mounts", "utf8"),
    new RegExp(`${path} tmpfs \\S*nosuid,nodev,noexec\\S*size=1024k`),
  );
  await assert.rejects(volumes.open(volume("cache", { type: "tmpfs", device: "tmpfs" })), {
    code: "VOLUME_EXISTS",
  });
  used.clear();
  await volumes.restore();
  assert.equal(existsSync(path), false);
});

volumeTest("removing a bind volume leaves host files and mounts intact", async (volumes, root) => {
  const device = join(root, "mine");
  mkdirSync(join(device, "below"), { recursive: true });
  sys.mount(null, root, null, 1 << 20, null); // MS_SHARED, as under systemd
  sys.mount("tmpfs", join(device, "below"), "tmpfs", 0, null);
  const path = await volumes.open(volume("mine", { type: "none", device, o: "rbind,ro" }));
  assert.throws(() => writeFileSync(join(path, "new"), ""), { code: "EROFS" });
  await volumes.removeVolume("mine");
  assert.equal(isMountPoint(join(device, "below")), true);
});

volumeTest("rejects invalid volumes without leaking passwords in errors", async (volumes, root) => {
  for (const [request, reason] of [
    [volume("../x"), /invalid volume name/],
    [volume("a", { size: "10" }), /unknown option size/],
    [volume("b", { o: "bind" }), /requires both the type and device options/],
    [
      volume("c", { type: "none", device: "/no/folder", o: "bind" }),
      /cannot mount “\/no\/folder” as volume c: .*no such file/i,
    ],
    [
      volume("d", { type: "nofs", device: "//nas/x", o: "password=secret" }),
      /as volume d: the kernel does not support filesystem type nofs$/,
    ],
  ] as const)
    await assert.rejects(volumes.open(request), reason);
  mkdirSync(join(root, "volumes/.removed-1/_data"), { recursive: true });
  await volumes.restore();
  assert.deepEqual([readdirSync(join(root, "volumes")), readdirSync(join(root, "run/volumes"))], [[], []]);
});

volumeTest("an interrupted removal leaves no files for the next volume with that name", async (volumes) => {
  const busy = join(await volumes.open(volume("data")), "busy");
  mkdirSync(busy);
  sys.mount("tmpfs", busy, "tmpfs", 0, null); // a mount point can't be deleted, so the removal stops partway
  await assert.rejects(volumes.removeVolume("data"));
  assert.deepEqual(readdirSync(await volumes.open(volume("data"))), []);
});

volumeTest("registers volume directories that have no record", async (volumes, root) => {
  for (const path of ["db/_data", "lost+found"]) mkdirSync(join(root, "volumes", path), { recursive: true });
  await volumes.restore();
  assert.deepEqual(
    volumes.volumes({}).map(({ Name }) => Name),
    ["db"],
  );
});

volumeTest(
  "forgets a volume whose directory was lost only if it is a staging volume",
  async (volumes, root) => {
    for (const name of ["db", `weft-staging-${randomUUID()}-0`]) await volumes.createVolume(volume(name));
    rmSync(join(root, "volumes"), { recursive: true });
    await volumes.restore();
    assert.deepEqual(
      volumes.volumes({}).map(({ Name }) => Name),
      ["db"],
    );
  },
);

volumeTest("neither prunes nor removes the volume of a stopped service", async (volumes) => {
  for (const name of ["bound", "other"]) await volumes.createVolume(volume(name));
  assert.deepEqual(await volumes.pruneVolumes({}), { VolumesDeleted: ["other"] });
  await assert.rejects(volumes.removeVolume("bound"), /data of service db.*--release --node host1 bound/);
  assert.equal(volumes.volumes({}).length, 1);
});
