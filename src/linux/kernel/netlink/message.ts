import { KernelError } from "../kernel-error.ts";
import { attribute, attributes } from "./attributes.ts";
import {
  type Codec,
  i32,
  readU16,
  readU32,
  type StructValue,
  struct,
  text,
  u8,
  u16be,
  u32,
  type Writer,
} from "./wire.ts";

/** Message flags and types from include/uapi/linux/netlink.h. */
export const NLM_F_REQUEST = 0x1;
export const NLM_F_MULTI = 0x2;
export const NLM_F_ACK = 0x4;
export const NLM_F_DUMP_INTR = 0x10;
export const NLM_F_REPLACE = 0x100;
export const NLM_F_EXCL = 0x200;
export const NLM_F_CREATE = 0x400;
export const NLM_F_APPEND = 0x800;
export const NLM_F_DUMP = 0x300;
export const NLMSG_ERROR = 2;
export const NLMSG_DONE = 3;
const NLM_F_CAPPED = 0x100;
const NLM_F_ACK_TLVS = 0x200;

/** Size of struct nlmsghdr in bytes. */
export const headerSize = 16;

/** A message to send to the kernel. */
export interface NetlinkRequest {
  readonly type: number;
  /** Flags such as NLM_F_CREATE | NLM_F_EXCL. The socket adds NLM_F_REQUEST, NLM_F_ACK and NLM_F_DUMP. */
  readonly flags: number;
  /** Writes the family's header and the attributes. */
  readonly body: (writer: Writer) => void;
  /** Name of `type` for error messages, such as `RTM_NEWLINK`. */
  readonly call: string;
  /** Subject of the request for error messages, such as a link's name or a route's destination. */
  readonly object: string;
}

/** A received message. `payload` shares the receive buffer and is valid only until the next receive. */
export interface NetlinkMessage {
  readonly type: number;
  readonly flags: number;
  readonly sequence: number;
  readonly payload: Buffer;
}

/** Writes a message and its header. `flags` is ORed with the request's flags. */
export function writeMessage(writer: Writer, request: NetlinkRequest, flags: number, sequence: number): void {
  const start = writer.length;
  writer.u32(0);
  writer.u16(request.type);
  writer.u16(request.flags | flags);
  writer.u32(sequence);
  writer.u32(0); // port ID: the kernel uses the sender's
  request.body(writer);
  writer.setU32(start, writer.length - start);
  writer.align();
}

/** Yields the messages of one datagram. Throws RangeError when a message is truncated. */
export function* readMessages(datagram: Buffer): Generator<NetlinkMessage> {
  let at = 0;
  while (at + headerSize <= datagram.length) {
    const length = readU32(datagram, at);
    if (length < headerSize || at + length > datagram.length) {
      throw new RangeError(
        `netlink message at offset ${at} has invalid length ${length} (datagram is ${datagram.length} bytes)`,
      );
    }
    yield {
      type: readU16(datagram, at + 4),
      flags: readU16(datagram, at + 6),
      sequence: readU32(datagram, at + 8),
      payload: datagram.subarray(at + headerSize, at + length),
    };
    at += (length + 3) & ~3;
  }
}

/** A decoded NLMSG_ERROR message, which the kernel also uses to acknowledge success. */
export interface NetlinkAck {
  /** Positive errno, 0 for success. */
  readonly errno: number;
  /** The kernel's extended error message. */
  readonly words?: string | undefined;
  /** Byte offset of the invalid attribute, relative to the start of the request header. */
  readonly offset?: number | undefined;
}

/** NLMSGERR_ATTR_* from include/uapi/linux/netlink.h. */
const extendedAck = attributes({ words: attribute(1, text), offset: attribute(2, u32) });

/** Parses struct nlmsgerr and the extended ACK attributes that follow it. */
export function readAck(message: NetlinkMessage): NetlinkAck {
  const errno = -i32.read(message.payload);
  if ((message.flags & NLM_F_ACK_TLVS) === 0) return { errno };
  // The errno is followed by a copy of the request header, plus the body unless NLM_F_CAPPED is set.
  const requestLength = readU32(message.payload, 4);
  const echoed = (message.flags & NLM_F_CAPPED) !== 0 ? headerSize : (requestLength + 3) & ~3;
  return { errno, ...extendedAck.read(message.payload.subarray(4 + echoed)) };
}

/**
 * Parses the NLMSG_DONE message that ends a dump, which carries an errno if the dump failed partway. Unlike
 * NLMSG_ERROR, it doesn't echo the request.
 */
export function readDumpEnd(message: NetlinkMessage): NetlinkAck {
  if (message.payload.length < 4) return { errno: 0 };
  const errno = -i32.read(message.payload);
  if ((message.flags & NLM_F_ACK_TLVS) === 0) return { errno };
  return { errno, ...extendedAck.read(message.payload.subarray(4)) };
}

/** Converts an ACK to a KernelError, or returns undefined if the request succeeded. */
export function ackError(request: NetlinkRequest, ack: NetlinkAck): KernelError | undefined {
  if (ack.errno === 0) return undefined;
  return new KernelError({ call: request.call, object: request.object, ...ack });
}

/**
 * struct nfgenmsg (include/uapi/linux/netfilter/nfnetlink.h), the header of every nfnetlink message.
 * `resource` is the subsystem ID in batch begin and end messages, and the low bits of the generation ID
 * otherwise.
 */
const nfgenmsg = struct({ family: u8, version: u8, resource: u16be });

/** Returns a body writer that emits struct nfgenmsg and the attributes. `family` is NFPROTO_* or AF_*. */
export function withNfgenmsg<T>(family: number, resource: number, codec: Codec<T>, value: T) {
  return (writer: Parameters<Codec<T>["write"]>[0]) => {
    nfgenmsg.write(writer, { family, version: 0, resource });
    codec.write(writer, value);
  };
}

/** Splits a message into struct nfgenmsg and the attributes that follow it. */
export function splitNfgenmsg(message: NetlinkMessage): {
  readonly header: StructValue<{ family: typeof u8; version: typeof u8; resource: typeof u16be }>;
  readonly attributes: Buffer;
} {
  return { header: nfgenmsg.read(message.payload), attributes: message.payload.subarray(nfgenmsg.size) };
}
