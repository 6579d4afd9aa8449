import { createHash } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import type { TestContext } from "node:test";
import { type ShippedImage, shippedImageOf } from "../../../src/api/index.ts";
import type { ImageArchive } from "../../../src/containers/images/index.ts";

export const digestOf = (content: string) => `sha256:${createHash("sha256").update(content).digest("hex")}`;

/** Returns an image whose layers have the given contents. */
export function sampleImage(layers: readonly string[], architecture = "amd64"): ShippedImage {
  const config = { os: "linux", architecture, rootfs: { diff_ids: layers.map(digestOf) } };
  return shippedImageOf(Buffer.from(JSON.stringify(config)));
}

/** Creates a directory that is removed after the test. */
export function scratchDir(t: TestContext): string {
  const dir = mkdtempSync(join(tmpdir(), "weft-test-"));
  t.after(() => rmSync(dir, { recursive: true }));
  return dir;
}

/** Returns a shipped image without content, which claims to be `bytes` large. */
export function emptyArchive(bytes = 0): ImageArchive {
  return async () => ({ layers: [], read: () => Object.assign(Readable.from([]), { bytes }) });
}
