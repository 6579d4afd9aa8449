// Little-endian pcapng block encoding: https://datatracker.ietf.org/doc/draft-ietf-opsawg-pcapng/

import { type CapturedPacket, snapLength } from "../../linux/kernel/index.ts";

const blockTypes = { section: 0x0a0d_0d0a, interface: 1, statistics: 5, packet: 6 } as const;
/** The Linux "cooked" capture header: https://www.tcpdump.org/linktypes/LINKTYPE_LINUX_SLL.html */
const cooked = { linkType: 113, bytes: 16 } as const;
/** Option codes for if_name and isb_osdrop. */
const optionCodes = { name: 2, drops: 7 } as const;

/** Returns the section header and the description block for a single interface. */
export function fileHeader(name: string): Buffer {
  const unknownLength = [0xffff_ffff, 0xffff_ffff];
  return Buffer.concat([
    block(blockTypes.section, words(0x1a2b_3c4d, 1, ...unknownLength)),
    block(
      blockTypes.interface,
      words(cooked.linkType, cooked.bytes + snapLength),
      option(optionCodes.name, Buffer.from(name)),
    ),
  ]);
}

export function packetBlock({ time, from, data, length }: CapturedPacket): Buffer {
  // struct sockaddr_ll has the same fields as the SLL header, in a different order.
  const header = Buffer.alloc(cooked.bytes);
  header.writeUInt16BE(from.readUInt8(10), 0);
  header.writeUInt16BE(from.readUInt16LE(8), 2);
  header.writeUInt16BE(from.readUInt8(11), 4);
  from.copy(header, 6, 12, 12 + Math.min(8, from.readUInt8(11)));
  from.copy(header, 14, 2, 4);
  return block(
    blockTypes.packet,
    words(0, ...halves(time), cooked.bytes + data.length, cooked.bytes + length),
    header,
    data,
  );
}

/** Returns a statistics block with the cumulative drop count. `time` is in µs since the epoch. */
export function dropsBlock(time: number, drops: number): Buffer {
  return block(
    blockTypes.statistics,
    words(0, ...halves(time)),
    option(optionCodes.drops, words(...halves(drops).reverse())),
  );
}

function block(type: number, ...parts: readonly Buffer[]): Buffer {
  const body = padded(Buffer.concat(parts));
  return Buffer.concat([words(type, body.length + 12), body, words(body.length + 12)]);
}

/** Encodes one option followed by the end-of-options marker. */
function option(code: number, value: Buffer): Buffer {
  return Buffer.concat([words(code + value.length * 2 ** 16), padded(value), words(0)]);
}

function padded(bytes: Buffer): Buffer {
  return Buffer.concat([bytes], (bytes.length + 3) & ~3);
}

function words(...values: readonly number[]): Buffer {
  const bytes = Buffer.alloc(4 * values.length);
  for (const [at, value] of values.entries()) bytes.writeUInt32LE(value, 4 * at);
  return bytes;
}

/** Splits a value into its high and low 32 bits. */
function halves(value: number): number[] {
  return [Math.floor(value / 2 ** 32), value % 2 ** 32];
}
