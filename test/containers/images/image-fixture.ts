import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ImagePull } from "../../../src/api/index.ts";
import { imageTable } from "../../../src/containers/images/image-record.ts";
import { Images, type LocalDocker } from "../../../src/containers/images/index.ts";
import type { RegistryConfig } from "../../../src/containers/images/registries.ts";
import { type Clock, systemClock } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";
import { sys } from "../../../src/linux/kernel/index.ts";
import { testJobs } from "../../core/job-fixture.ts";
import { FakeRegistry } from "./fake-registry.ts";

/** An image store on a small tmpfs, with the real skopeo and a fake registry. */
export class ImageFixture {
  readonly root = mkdtempSync(join(tmpdir(), "weft-images-"));
  readonly records = new MemoryStore();
  readonly registry: FakeRegistry;
  /** The containers using each image, by image ID. */
  readonly users = new Map<string, readonly string[]>();
  readonly config: { -readonly [Key in keyof RegistryConfig]: RegistryConfig[Key] } = {
    "registry-mirrors": [],
    "insecure-registries": [],
  };
  readonly helpers: Record<string, string> = {};
  readonly docker: LocalDocker = {
    find: async () => undefined,
    save: () => assert.fail("Docker has no image"),
  };
  readonly signal: AbortSignal = new AbortController().signal;
  readonly jobs = testJobs();
  clock: Clock = systemClock;
  images = this.open();

  constructor(registry: FakeRegistry) {
    this.registry = registry;
    sys.mount("tmpfs", this.root, "tmpfs", 0, "size=64m");
  }

  /** Opens the image store as a restarted daemon would. */
  open(): Images {
    const usersOf = (id: string) => this.users.get(id) ?? [];
    const { root, records, config, helpers, docker, clock, jobs } = this;
    return new Images({ root, records, config, helpers, docker, usersOf, clock, jobs });
  }

  pull(Name: string, more: Partial<ImagePull> = {}, signal: AbortSignal = this.signal) {
    return this.images.pull({ Name, IfMissing: false, ...more }, signal);
  }

  /** Returns the IDs of the layers on disk. */
  layers(): readonly string[] {
    const dir = join(this.root, "images/overlay");
    return existsSync(dir)
      ? readdirSync(dir)
          .filter((name) => name.length === 64)
          .sort()
      : [];
  }

  /** Asserts that the store contains exactly the layers of the recorded images. */
  assertSwept(): void {
    const kept = [...new Set(imageTable.list(this.records).flatMap(({ layers }) => layers))].sort();
    const at = (path: string) => join(this.root, "images", path);
    assert.deepEqual(this.layers(), kept);
    assert.deepEqual(
      ["scratch", "overlay-images"].filter((name) => existsSync(at(name))),
      [],
    );
    if (!existsSync(at("overlay-layers/layers.json"))) return;
    const listed: readonly { id: string }[] = JSON.parse(
      readFileSync(at("overlay-layers/layers.json"), "utf8"),
    );
    assert.deepEqual(listed.map(({ id }) => id).sort(), kept);
    assert.equal(readdirSync(at("overlay/l")).length, kept.length);
    assert.equal(
      readdirSync(at("overlay-layers")).filter((name) => name.endsWith(".gz")).length,
      kept.length,
    );
  }
}

/** Runs `work` with an image store, then asserts that no orphaned layers or temp files remain. */
export async function withImages(work: (fixture: ImageFixture) => Promise<void>): Promise<void> {
  const fixture = new ImageFixture(await FakeRegistry.start());
  try {
    await work(fixture);
    fixture.assertSwept();
  } finally {
    await fixture.images.close();
    await fixture.registry.close();
    sys.umount(fixture.root, sys.MNT_DETACH);
    rmSync(fixture.root, { recursive: true });
  }
}
