import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { chmodSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { sys } from "../../../src/linux/kernel/index.ts";
import { archiveOf, busyboxLayer, imageOf } from "../../containers/images/crafted-image.ts";
import { FakeRegistry } from "../../containers/images/fake-registry.ts";
import { repositoryDir } from "../../support/fixture-file.ts";
import { debianImage } from "../../support/peers/debian-images.ts";
import { newestDockerClient } from "../../support/peers/docker-releases.ts";
import { withDockerd } from "../../support/peers/dockerd.ts";
import { withDaemon } from "./test-daemon.ts";

/** `run` options to compare between weft and Docker. `allowed` and `denied` are sanity checks. */
const variants = [
  {
    options: "",
    allowed: ["Uid 0", "write /etc/hosts", "device char 1:3", "socket 2"],
    denied: ["socket 40", "personality 22", "clone 28", "write /shared/sub"],
  },
  {
    options: "--user 1000:1000 --cap-drop ALL --read-only --security-opt no-new-privileges",
    allowed: ["Uid 1000", "NoNewPrivs 1"],
    denied: ["CapBnd 0"],
  },
  { options: "--read-only", allowed: ["write /scratch"], denied: ["write /", "write /etc/hosts"] },
  { options: "--cap-add SYS_ADMIN --cap-add SYS_PTRACE", allowed: ["clone 28"], denied: ["socket 40"] },
];

test("confines containers at least as strictly as Docker", (t) =>
  withDaemon(async (daemon) => {
    const content = readFileSync(join(repositoryDir(), "test/e2e/daemon/confinement-probe.py"));
    const image = debianImage(["python3"], [{ name: "probe.py", content }], {
      Cmd: ["python3", "/probe.py"],
    });
    const archive = join(daemon.dir, "probe.tar");
    writeFileSync(archive, archiveOf(image));
    await daemon.ok("image", "load", "-i", archive);
    const shared = join(daemon.dir, "shared");
    mkdirSync(join(shared, "sub"), { recursive: true });
    sys.mount("tmpfs", join(shared, "sub"), "tmpfs", 0, null);
    const registry = await FakeRegistry.start(daemon.outside.path);
    const name = registry.push("probe:1", image);

    await withDockerd(daemon.outside.path, {}, async ({ socketPath }) => {
      for (const { options, allowed, denied } of variants) {
        const run = `run --rm --network none --tmpfs /scratch -v ${shared}:/shared:ro ${options}`
          .trim()
          .split(" ");
        const { stdout } = await promisify(execFile)(newestDockerClient(), [
          "-H",
          `unix://${socketPath}`,
          ...run,
          name,
        ]);
        const docker = new Set(stdout.trim().split("\n"));
        const weft = new Set((await daemon.ok(...run, image.id)).split("\n"));
        t.diagnostic(
          `${options || "defaults"}: ${weft.size} permissions; only Docker: ${[...docker].filter((line) => !weft.has(line)).join(", ")}`,
        );
        assert.deepEqual(
          [...weft].filter((line) => !docker.has(line)),
          [],
          options,
        );
        assert.deepEqual(
          [...allowed, ...denied].filter((line) => weft.has(line)),
          allowed,
          options,
        );
      }
    }).finally(() => registry.close());
    sys.umount(join(shared, "sub"), sys.MNT_DETACH);
  }));

test("rejects run -P for an image that exposes thousands of port ranges", () =>
  withDaemon(async (daemon) => {
    const ranges = Array.from({ length: 2000 }, (_, at) => [`${at + 1}-65535/tcp`, {}]);
    const image = imageOf([busyboxLayer()], { ExposedPorts: Object.fromEntries(ranges) });
    writeFileSync(join(daemon.dir, "image.tar"), archiveOf(image));
    await daemon.ok("image", "load", "-i", join(daemon.dir, "image.tar"));
    await daemon.ok("run", "--rm", image.id, "true");
    assert.match(
      (await daemon.weft("run", "--rm", "-P", image.id, "true")).stderr,
      /cannot publish all 65535 exposed ports/,
    );
  }));

test("restricts an existing state directory and its subdirectories to owner-only access", () =>
  withDaemon(
    async (daemon) => {
      mkdirSync(join(daemon.root, "files"), { recursive: true });
      chmodSync(daemon.root, 0o755);
      await daemon.start();
      await daemon.ok("run", "-v", "data:/data", "--rootfs", "/", "true");
      const isExposed = (name: string) => {
        const found = statSync(join(daemon.root, name));
        return found.isDirectory() && (found.mode & 0o077) !== 0;
      };
      assert.deepEqual([".", ...readdirSync(daemon.root)].filter(isExposed), []);
    },
    { started: false },
  ));
