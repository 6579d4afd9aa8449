import { crc32 } from "node:zlib";
import { type Keyring, sealOverhead } from "./keyring.ts";
import { messageType } from "./message-type.ts";

/** Length of the CRC header of a packet. {@link wrapPacket} needs as many unused bytes before the message. */
export const crcBytes = 5;

/**
 * Returns how many bytes of `budget` remain for messages. The CRC header is not counted, as in memberlist (net.go,
 * sendMsg).
 */
export function packetRoom(keyring: Keyring | undefined, budget: number): number {
  return keyring === undefined ? budget : budget - sealOverhead;
}

/**
 * Wraps a message as a packet: adds the CRC and the encryption (memberlist: net.go, rawSendMsgPacket). In `body`, {@link crcBytes}
 * unused bytes precede the message. The caller must not use `body` afterwards.
 */
export function wrapPacket(keyring: Keyring | undefined, body: Buffer, withCrc: boolean): Buffer {
  const payload = withCrc ? withCrcHeader(body) : body.subarray(crcBytes);
  return keyring === undefined ? payload : keyring.seal(payload);
}

/** Writes the CRC header into the unused bytes. */
function withCrcHeader(body: Buffer): Buffer {
  body[0] = messageType.hasCrc;
  body.writeUInt32BE(crc32(body.subarray(crcBytes)), 1);
  return body;
}

/** Returns `message` after the unused bytes that {@link wrapPacket} needs. */
export function bodyOf(message: Uint8Array): Buffer {
  const body = Buffer.allocUnsafe(crcBytes + message.length);
  body.set(message, crcBytes);
  return body;
}

/** The content of a packet, or the reason why it was refused. */
export type OpenedPacket =
  | { readonly message: Buffer; readonly refused?: undefined }
  | { readonly refused: "undecryptable" | "crc" | "empty" };

/** Removes the encryption and the CRC of a packet. Never throws. */
export function openPacket(keyring: Keyring | undefined, packet: Buffer): OpenedPacket {
  const plain = keyring === undefined ? packet : keyring.open(packet);
  if (plain === undefined) return { refused: "undecryptable" };
  if (plain.length === 0) return { refused: "empty" };
  if (plain[0] !== messageType.hasCrc || plain.length < crcBytes) return { message: plain };
  const message = plain.subarray(crcBytes);
  if (crc32(message) !== plain.readUInt32BE(1)) return { refused: "crc" };
  return message.length === 0 ? { refused: "empty" } : { message };
}
