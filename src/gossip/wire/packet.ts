import { crc32 } from "node:zlib";
import { type Envelope, labelFits, labelHeader, labelOverhead, splitLabel } from "./envelope.ts";
import { sealOverhead } from "./keyring.ts";
import { messageType } from "./message-type.ts";

/** Length of the CRC header of a packet. {@link wrapPacket} needs as many unused bytes before the message. */
export const crcBytes = 5;

/**
 * Returns how many bytes of `budget` remain for messages. The CRC header is not counted, as in memberlist (net.go,
 * sendMsg).
 */
export function packetRoom(
  { label, keyring, verifyOutgoing, sealVersion }: Envelope,
  budget: number,
): number {
  const seal = keyring !== undefined && verifyOutgoing ? sealOverhead(sealVersion) : 0;
  return budget - labelOverhead(label) - seal;
}

/**
 * Wraps a message as a packet: adds the CRC, the encryption and the label (memberlist: net.go,
 * rawSendMsgPacket). In `body`, {@link crcBytes} unused bytes precede the message. The caller must not use `body`
 * afterwards.
 */
export function wrapPacket(envelope: Envelope, body: Buffer, withCrc: boolean): Buffer {
  const { label, keyring, verifyOutgoing, sealVersion } = envelope;
  const payload = withCrc ? withCrcHeader(body) : body.subarray(crcBytes);
  const header = labelHeader(label);
  if (keyring !== undefined && verifyOutgoing) return keyring.seal(payload, label, sealVersion, header);
  return header.length > 0 ? Buffer.concat([header, payload]) : payload;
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

/** Why a packet was dropped before its messages were decoded. */
export type EnvelopeRefusal = "label" | "undecryptable" | "crc" | "empty";

/** The content of a packet, or the reason why it was refused. */
export type OpenedPacket =
  | { readonly message: Buffer; readonly refused?: undefined }
  | { readonly refused: EnvelopeRefusal };

/** Removes the label, the encryption and the CRC of a packet. Never throws. */
export function openPacket(envelope: Envelope, packet: Buffer): OpenedPacket {
  const split = splitLabel(packet);
  if (split === undefined || !labelFits(envelope, split.label)) return { refused: "label" };
  const plain = opened(envelope, split.rest);
  if (plain === undefined) return { refused: "undecryptable" };
  if (plain.length === 0) return { refused: "empty" };
  if (plain[0] !== messageType.hasCrc || plain.length < crcBytes) return { message: plain };
  const message = plain.subarray(crcBytes);
  if (crc32(message) !== plain.readUInt32BE(1)) return { refused: "crc" };
  return message.length === 0 ? { refused: "empty" } : { message };
}

function opened({ keyring, label, verifyIncoming }: Envelope, sealed: Buffer): Buffer | undefined {
  if (keyring === undefined) return sealed;
  return keyring.open(sealed, label) ?? (verifyIncoming ? undefined : sealed);
}
