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
import * as sys from "../../src/kernel/syscalls.ts";
import { type LayersInit, layerOptions, prepareLayers } from "../../src/runtime/layers.ts";
import { atEnd } from "../store/cleanup.ts";
import { temporaryFolder } from "../store/temporary-folder.ts";

/** Prepares and mounts a container's layers, then calls `look` with the resulting root. */
function see<T>(folder: string, init: Partial<LayersInit>, look: (root: string) => T): T {
  const layers = prepareLayers(folder, { cwd: "/", hidden: [], ...init });
  const root = join(folder, "seen");
  const mounted: string[] = [];
  try {
    for (const layer of layers) {
      const target = join(root, layer.point);
      mkdirSync(target, { recursive: true }); // as the runtime does
      sys.mount("overlay", target, "overlay", 0, layerOptions(layer).join(","));
      mounted.unshift(target);
    }
    return look(root);
  } finally {
    for (const target of mounted) sys.umount(target, sys.MNT_DETACH);
  }
}

/** Creates a temporary host directory with one file and a non-root owner. */
function hostFolder(t: TestContext, parent: string): string {
  const folder = mkdtempSync(join(parent, "weft-layers-"));
  atEnd(t, () => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "file"), "of the host");
  chownSync(folder, 1234, 2345);
  chmodSync(folder, 0o2750);
  return folder;
}

const looksOf = (path: string) => {
  const { uid, gid, mode } = lstatSync(path);
  return `${uid}:${gid} ${mode.toString(8)}`;
};

suite("a container on the host's root filesystem", () => {
  test("gets a copy-on-write view with an empty /tmp and only directories in /run", (t) => {
    const [inTmp, inRun] = [hostFolder(t, "/tmp"), hostFolder(t, "/run")];
    see(temporaryFolder(t), {}, (root) => {
      assert.equal(readFileSync(join(root, "etc/passwd"), "utf8"), readFileSync("/etc/passwd", "utf8"));
      assert.deepEqual(readdirSync(join(root, "tmp")), []);
      assert.deepEqual(readdirSync(join(root, inRun)), []);
      for (const path of ["/", "/tmp", "/run", "/etc", "/proc", inRun])
        assert.equal(looksOf(join(root, path)), looksOf(path), path);
      writeFileSync(join(root, inRun, "file"), "of the command");
    });
    for (const folder of [inTmp, inRun])
      assert.equal(readFileSync(join(folder, "file"), "utf8"), "of the host");
  });

  test("sees hidden directories as empty and their siblings as usual", (t) => {
    const parent = hostFolder(t, "/var/tmp");
    const [hidden, other] = [join(parent, "hidden"), join(parent, "other")];
    for (const folder of [hidden, other]) mkdirSync(join(folder, "inner"), { recursive: true });
    see(temporaryFolder(t), { hidden: [hidden, "/no/such/folder"] }, (root) => {
      assert.deepEqual(readdirSync(join(root, hidden)), []);
      assert.deepEqual(readdirSync(join(root, other)), ["inner"]);
      assert.equal(readFileSync(join(root, parent, "file"), "utf8"), "of the host");
      assert.equal(looksOf(join(root, parent)), looksOf(parent));
      assert.ok(!existsSync(join(root, "no")));
    });
  });

  test("sees a working directory under /tmp but not its siblings", (t) => {
    const [cwd, other] = [hostFolder(t, "/tmp"), hostFolder(t, "/tmp")];
    see(temporaryFolder(t), { cwd }, (root) => {
      assert.equal(readFileSync(join(root, cwd, "file"), "utf8"), "of the host");
      assert.equal(looksOf(join(root, cwd)), looksOf(cwd));
      assert.ok(!existsSync(join(root, other)));
      writeFileSync(join(root, cwd, "file"), "of the command");
    });
    assert.equal(readFileSync(join(cwd, "file"), "utf8"), "of the host");
  });

  test("gets no overlay for a working directory in /proc, /sys or /dev", (t) => {
    const pointsFrom = (cwd: string) =>
      prepareLayers(temporaryFolder(t), { cwd, hidden: [] }).map(({ point }) => point);
    for (const cwd of ["/proc", "/proc/sys", "/sys", "/dev"])
      assert.deepEqual(pointsFrom(cwd), pointsFrom("/"), cwd);
  });
});

suite("a container's writable layer", () => {
  test("keeps written and deleted files across restarts", (t) => {
    const folder = temporaryFolder(t);
    const paths = ["etc/written", "tmp/written", "new"];
    see(folder, {}, (root) => {
      for (const path of paths) writeFileSync(join(root, path), path);
      rmSync(join(root, "etc/passwd"));
    });
    see(folder, {}, (root) => {
      for (const path of paths) assert.equal(readFileSync(join(root, path), "utf8"), path);
      assert.ok(!existsSync(join(root, "etc/passwd")));
    });
  });

  test("is rebuilt after an interrupted setup", (t) => {
    const hidden = hostFolder(t, "/var/tmp");
    const folder = temporaryFolder(t);
    const failing = { cwd: "/", hidden: ["no path\0", hidden] };
    assert.throws(() => prepareLayers(folder, failing), { code: "ERR_INVALID_ARG_VALUE" });
    see(folder, { hidden: [hidden] }, (root) => {
      assert.deepEqual(readdirSync(join(root, hidden)), []);
    });
  });
});

suite("a custom rootfs", () => {
  test("is overlaid with the standard mount points added", (t) => {
    const rootfs = hostFolder(t, "/tmp");
    mkdirSync(join(rootfs, "run"));
    writeFileSync(join(rootfs, "run", "file"), "of the folder");
    see(temporaryFolder(t), { rootfs, cwd: "/work", hidden: ["/run"] }, (root) => {
      assert.deepEqual(readdirSync(root).sort(), ["dev", "etc", "file", "proc", "run", "sys"]);
      assert.deepEqual(readdirSync(join(root, "etc")).sort(), ["hostname", "hosts", "resolv.conf"]);
      assert.equal(readFileSync(join(root, "run", "file"), "utf8"), "of the folder");
      assert.equal(looksOf(root), looksOf(rootfs));
    });
  });

  test("replaces escaping symlinks with real mount points", (t) => {
    const folder = temporaryFolder(t);
    const [rootfs, outside] = [join(folder, "rootfs"), join(folder, "outside")];
    for (const path of [rootfs, outside]) mkdirSync(path);
    for (const name of ["proc", "sys", "dev", "etc"]) symlinkSync(outside, join(rootfs, name));
    see(folder, { rootfs }, (root) => {
      for (const name of ["proc", "sys", "dev", "etc"])
        assert.ok(lstatSync(join(root, name)).isDirectory(), name);
      assert.ok(lstatSync(join(root, "etc/hosts")).isFile());
    });
    assert.deepEqual(readdirSync(outside), []);
  });

  test("supports special characters in the rootfs and upper directory paths", (t) => {
    const folder = temporaryFolder(t);
    for (const name of ["a:b", "a,b", "a\\b", "a\\:b\\,c\\\\d", "x,upperdir=y", " a b ", "ä\n"]) {
      const [rootfs, own] = [join(folder, `of ${name}`), join(folder, name)];
      for (const path of [rootfs, own]) mkdirSync(path);
      writeFileSync(join(rootfs, "file"), name);
      see(own, { rootfs }, (root) => {
        assert.equal(readFileSync(join(root, "file"), "utf8"), name);
        writeFileSync(join(root, "written"), "");
      });
      see(own, { rootfs }, (root) => assert.ok(existsSync(join(root, "written")), name));
      assert.deepEqual(readdirSync(rootfs), ["file"]);
    }
  });
});

test("makes an image's root directory writable by root and hides the image's /dev", (t) => {
  const layer = temporaryFolder(t);
  mkdirSync(join(layer, "dev"));
  symlinkSync("/proc/sys/kernel/core_pattern", join(layer, "dev/null"));
  chmodSync(layer, 0o555);
  const look = (root: string) => [lstatSync(root).mode & 0o777, readdirSync(join(root, "dev"))];
  assert.deepEqual(see(temporaryFolder(t), { rootfs: [layer] }, look), [0o755, []]);
});
