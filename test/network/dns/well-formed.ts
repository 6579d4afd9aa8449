const headerBytes = 12;

/**
 * Describes why `message` is a malformed response, or returns undefined if it is valid. Independent of the
 * resolver's parser. Checks names, compression pointers, counts and lengths, but not RDATA.
 */
export function findDefect(message: Buffer): string | undefined {
  if (message.length < headerBytes) return "no header";
  if ((message[2] ?? 0) < 0x80) return "no response";
  let at = headerBytes;
  for (let left = message.readUInt16BE(4); left > 0; left--) {
    const end = nameEnd(message, at);
    if (end === undefined || end + 4 > message.length) return `question at ${at}`;
    at = end + 4;
  }
  const records = message.readUInt16BE(6) + message.readUInt16BE(8) + message.readUInt16BE(10);
  for (let left = records; left > 0; left--) {
    const fixed = nameEnd(message, at);
    if (fixed === undefined || fixed + 10 > message.length) return `record at ${at}`;
    at = fixed + 10 + message.readUInt16BE(fixed + 8);
    if (at > message.length) return `data that ends at ${at}`;
  }
  return at === message.length ? undefined : `${message.length - at} bytes too many`;
}

/** Returns the offset after the name at `start`, or undefined if the name is malformed. */
function nameEnd(message: Buffer, start: number): number | undefined {
  let [at, length, lowest] = [start, 0, start];
  let end: number | undefined;
  for (;;) {
    const size = message[at];
    if (size === undefined) return undefined;
    if (size >= 0xc0) {
      const target = ((size & 0x3f) << 8) | (message[at + 1] ?? 0);
      end ??= at + 2;
      if (target >= lowest || target < headerBytes) return undefined;
      lowest = target;
      at = target;
      continue;
    }
    if (size > 63) return undefined;
    length += size + 1;
    if (length > 255) return undefined;
    at += size + 1;
    if (size === 0) return end ?? at;
  }
}
