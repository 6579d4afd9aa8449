import type { Bytes } from "../../api/client/index.ts";

const blockBytes = 512;
/** More than the end marker and the padding that fills the last 64 KiB record. */
const trailerBytes = 66 * 1024;
/** Where a header block has the text `ustar`. See tar(5). */
const magicOffset = 257;

/**
 * Passes on a tar archive so that, until `archive` has ended without an error, the output stops in the middle of
 * a member. tar reports that as an error, but accepts an archive that stops before a header or an end marker.
 */
export async function* withheldEnd(archive: Bytes, batchBytes = 2 ** 20): AsyncIterable<Uint8Array> {
  let held = Buffer.alloc(0);
  let batch: Uint8Array[] = []; // the trailer is copied once per batch, instead of once per chunk
  let bytes = 0;
  const isHeader = (at: number) =>
    held.toString("latin1", at + magicOffset, at + magicOffset + 5) === "ustar";
  for await (const chunk of archive) {
    batch.push(chunk);
    bytes += chunk.length;
    if (bytes < batchBytes) continue;
    held = Buffer.concat([held, ...batch]);
    [batch, bytes] = [[], 0];
    const last = held.length - (held.length % blockBytes) - trailerBytes;
    // Every member starts with a pax header and its data, so at most two real headers are adjacent.
    const cut = [last, last - blockBytes, last - 2 * blockBytes].find((at) => !isHeader(at)) ?? last;
    if (cut <= 0) continue;
    yield held.subarray(0, cut);
    held = held.subarray(cut);
  }
  yield Buffer.concat([held, ...batch]);
}
