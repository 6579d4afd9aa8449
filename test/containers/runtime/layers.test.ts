import assert from "node:assert/strict";
import {
  chmodSync,
  chownSync,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { suite, type TestContext, test } from "node:test";
import { type LayersInit, layerOptions, prepareLayers } from "../../../src/containers/runtime/layers.ts";
import * as sys from "../../../src/linux/kernel/syscalls.ts";
import { atEnd } from "../../core/store/cleanup.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";

/** Prepares and mounts a container's layers, then calls `inspect` with the resulting root. */
function withLayers<T>(dir: string, init: Partial<LayersInit>, inspect: (root: string) => T): T {
  const layers = prepareLayers(dir, { cwd: "/", hidden: [], ...init });
  const root = join(dir, "seen");
  const mounted: string[] = [];
  try {
    for (const layer of layers) {
      const target = join(root, layer.point);
      mkdirSync(target, { recursive: true }); // as the runtime does
      sys.mount("overlay", target, "overlay", 0, layerOptions(layer).join(","));
      mounted.unshift(target);
    }
    return inspect(root);
  } finally {
    for (const target of mounted) sys.umount(target, sys.MNT_DETACH);
  }
}

/** Creates a temporary host directory with one file and a non-root owner. */
function hostDir(t: TestContext, parent: string): string {
  const dir = mkdtempSync(join(parent, "weft-layers-"));
  atEnd(t, () => rmSync(dir, { recursive: true }));
  writeFileSync(join(dir, "file"), "of the host");
  chownSync(dir, 1234, 2345);
  chmodSync(dir, 0o2750);
  return dir;
}

const permsOf = (path: string) => {
  const { uid, gid, mode } = lstatSync(path);
  return `${uid}:${gid} ${mode.toString(8)}`;
};

suite("a container on the host's root filesystem", () => {
  test("a container without an image gets a copy-on-write view of the host filesystem", (t) => {
    const [inTmp, inRun] = [hostDir(t, "/tmp"), hostDir(t, "/run")];
    withLayers(temporaryDir(t), {}, (root) => {
      assert.equal(readFileSync(join(root, "etc/passwd"), "utf8"), readFileSync("/etc/passwd", "utf8"));
      assert.deepEqual(readdirSync(join(root, "tmp")), []);
      assert.deepEqual(readdirSync(join(root, inRun)), []);
      for (const path of ["/", "/tmp", "/run", "/etc", "/proc", inRun])
        assert.equal(permsOf(join(root, path)), permsOf(path), path);
      writeFileSync(join(root, inRun, "file"), "of the command");
    });
    for (const dir of [inTmp, inRun]) assert.equal(readFileSync(join(dir, "file"), "utf8"), "of the host");
  });

  test("masked host directories appear empty inside a container", (t) => {
    const parent = hostDir(t, "/var/tmp");
    const [hidden, other] = [join(parent, "hidden"), join(parent, "other")];
    for (const dir of [hidden, other]) mkdirSync(join(dir, "inner"), { recursive: true });
    withLayers(temporaryDir(t), { hidden: [hidden, "/no/such/folder"] }, (root) => {
      assert.deepEqual(readdirSync(join(root, hidden)), []);
      assert.deepEqual(readdirSync(join(root, other)), ["inner"]);
      assert.equal(readFileSync(join(root, parent, "file"), "utf8"), "of the host");
      assert.equal(permsOf(join(root, parent)), permsOf(parent));
      assert.ok(!existsSync(join(root, "no")));
    });
  });

  test("a container whose working directory is under the host's /tmp cannot see the rest of /tmp", (t) => {
    const [cwd, other] = [hostDir(t, "/tmp"), hostDir(t, "/tmp")];
    withLayers(temporaryDir(t), { cwd }, (root) => {
      assert.equal(readFileSync(join(root, cwd, "file"), "utf8"), "of the host");
      assert.equal(permsOf(join(root, cwd)), permsOf(cwd));
      assert.ok(!existsSync(join(root, other)));
      writeFileSync(join(root, cwd, "file"), "of the command");
    });
    assert.equal(readFileSync(join(cwd, "file"), "utf8"), "of the host");
  });

  test("does not mount an overlayfs for a working directory in /proc, /sys or /dev", (t) => {
    const pointsFrom = (cwd: string) =>
      prepareLayers(temporaryDir(t), { cwd, hidden: [] }).map(({ point }) => point);
    for (const cwd of ["/proc", "/proc/sys", "/sys", "/dev"])
      assert.deepEqual(pointsFrom(cwd), pointsFrom("/"), cwd);
  });
});

suite("a container's writable layer", () => {
  test("a container's file writes and deletions persist across restarts", (t) => {
    const dir = temporaryDir(t);
    const paths = ["etc/written", "tmp/written", "new"];
    withLayers(dir, {}, (root) => {
      for (const path of paths) writeFileSync(join(root, path), path);
      rmSync(join(root, "etc/passwd"));
    });
    withLayers(dir, {}, (root) => {
      for (const path of paths) assert.equal(readFileSync(join(root, path), "utf8"), path);
      assert.ok(!existsSync(join(root, "etc/passwd")));
    });
  });

  test("rebuilds a container's writable layer after an interrupted setup", (t) => {
    const hidden = hostDir(t, "/var/tmp");
    const dir = temporaryDir(t);
    const failing = { cwd: "/", hidden: ["no path\0", hidden] };
    assert.throws(() => prepareLayers(dir, failing), { code: "ERR_INVALID_ARG_VALUE" });
    withLayers(dir, { hidden: [hidden] }, (root) => {
      assert.deepEqual(readdirSync(join(root, hidden)), []);
    });
  });
});

suite("a custom rootfs", () => {
  test("adds missing mount points such as /dev and /proc to a custom rootfs", (t) => {
    const rootfs = hostDir(t, "/tmp");
    mkdirSync(join(rootfs, "run"));
    writeFileSync(join(rootfs, "run", "file"), "of the folder");
    withLayers(temporaryDir(t), { rootfs, cwd: "/work", hidden: ["/run"] }, (root) => {
      assert.deepEqual(readdirSync(root).sort(), ["dev", "etc", "file", "proc", "run", "sys"]);
      assert.deepEqual(readdirSync(join(root, "etc")).sort(), ["hostname", "hosts", "resolv.conf"]);
      assert.equal(readFileSync(join(root, "run", "file"), "utf8"), "of the folder");
      assert.equal(permsOf(root), permsOf(rootfs));
    });
  });

  test("replaces symlinks at /proc, /sys, /dev and /etc in a rootfs with real directories", (t) => {
    const dir = temporaryDir(t);
    const [rootfs, outside] = [join(dir, "rootfs"), join(dir, "outside")];
    for (const path of [rootfs, outside]) mkdirSync(path);
    for (const name of ["proc", "sys", "dev", "etc"]) symlinkSync(outside, join(rootfs, name));
    withLayers(dir, { rootfs }, (root) => {
      for (const name of ["proc", "sys", "dev", "etc"])
        assert.ok(lstatSync(join(root, name)).isDirectory(), name);
      assert.ok(lstatSync(join(root, "etc/hosts")).isFile());
    });
    assert.deepEqual(readdirSync(outside), []);
  });

  test("supports special characters in the rootfs and upper directory paths", (t) => {
    const dir = temporaryDir(t);
    for (const name of ["a:b", "a,b", "a\\b", "a\\:b\\,c\\\\d", "x,upperdir=y", " a b ", "ä\n"]) {
      const [rootfs, own] = [join(dir, `of ${name}`), join(dir, name)];
      for (const path of [rootfs, own]) mkdirSync(path);
      writeFileSync(join(rootfs, "file"), name);
      withLayers(own, { rootfs }, (root) => {
        assert.equal(readFileSync(join(root, "file"), "utf8"), name);
        writeFileSync(join(root, "written"), "");
      });
      withLayers(own, { rootfs }, (root) => assert.ok(existsSync(join(root, "written")), name));
      assert.deepEqual(readdirSync(rootfs), ["file"]);
    }
  });
});

test("makes an image's root directory writable by root and hides the image's /dev", (t) => {
  const layer = temporaryDir(t);
  mkdirSync(join(layer, "dev"));
  symlinkSync("/proc/sys/kernel/core_pattern", join(layer, "dev/null"));
  chmodSync(layer, 0o555);
  const inspect = (root: string) => [lstatSync(root).mode & 0o777, readdirSync(join(root, "dev"))];
  assert.deepEqual(withLayers(temporaryDir(t), { rootfs: [layer] }, inspect), [0o755, []]);
});
