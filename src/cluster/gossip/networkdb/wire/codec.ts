import { create, fromBinary, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import type { GenMessage } from "@bufbuild/protobuf/codegenv2";
import { BinaryReader, BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { messageOf } from "../../../../core/index.ts";
import { MalformedMessage } from "../../wire/index.ts";
import type { Message } from "../messages.ts";
import {
  BulkSyncMessageSchema,
  CompoundMessage_SimpleMessageSchema,
  CompoundMessageSchema,
  GossipMessageSchema,
  MessageType,
  NetworkEntrySchema,
  NetworkEvent_Type,
  NetworkEventSchema,
  NetworkPushPullHeadSchema,
  NetworkPushPullSchema,
  NodeEvent_Type,
  NodeEventSchema,
  TableEvent_Type,
  TableEventSchema,
} from "./networkdb_pb.ts";

const nodeChanges = { join: NodeEvent_Type.JOIN, leave: NodeEvent_Type.LEAVE } as const;
const networkChanges = { join: NetworkEvent_Type.JOIN, leave: NetworkEvent_Type.LEAVE } as const;
const tableChanges = {
  create: TableEvent_Type.CREATE,
  update: TableEvent_Type.UPDATE,
  delete: TableEvent_Type.DELETE,
} as const;

/** Upper limit of the bytes that a compound message needs in addition to its parts, for messages of up to 2 MiB. */
export const compoundOverhead = 8;
/** Upper limit of the bytes that each part needs in addition to its own: two tags and two lengths of up to 14 bits. */
export const partOverhead = 6;

/** Encodes a message. Times and seconds must be non-negative integers. */
export function encodeMessage(message: Message): Uint8Array {
  switch (message.kind) {
    case "node":
      return wrap(MessageType.NODE_EVENT, NodeEventSchema, {
        type: nodeChanges[message.change],
        lTime: BigInt(message.time),
        nodeName: message.node,
      });
    case "network":
      return wrap(MessageType.NETWORK_EVENT, NetworkEventSchema, {
        type: networkChanges[message.change],
        lTime: BigInt(message.time),
        nodeName: message.node,
        networkId: message.network,
      });
    case "table":
      return wrap(MessageType.TABLE_EVENT, TableEventSchema, {
        type: tableChanges[message.change],
        lTime: BigInt(message.time),
        nodeName: message.node,
        networkId: message.network,
        tableName: message.table,
        key: message.key,
        value: plain(message.value),
        residualReapTime: message.residualSeconds,
      });
    case "bulk-sync":
      return wrap(MessageType.BULK_SYNC, BulkSyncMessageSchema, {
        lTime: BigInt(message.time),
        unsolicited: message.unsolicited,
        nodeName: message.node,
        networks: [...message.networks],
        payload: plain(message.payload),
      });
    case "compound":
      return wrap(MessageType.COMPOUND, CompoundMessageSchema, {
        messages: Array.from(message.parts, (part) => ({ Payload: plain(part) })),
      });
    case "push-pull":
      return wrap(MessageType.PUSH_PULL, NetworkPushPullSchema, {
        lTime: BigInt(message.time),
        nodeName: message.node,
        networks: Array.from(message.attachments, ({ network, time, node, leaving }) => ({
          networkId: network,
          lTime: BigInt(time),
          nodeName: node,
          leaving,
        })),
      });
  }
}

/**
 * Decodes a message. Byte fields are views of `bytes`. Times of 2^53 and more lose precision. Throws
 * GOSSIP_MALFORMED when `bytes` is not a message of the protocol.
 */
export function decodeMessage(bytes: Uint8Array): Message {
  try {
    const { type, data } = read(GossipMessageSchema, bytes);
    const message = decodeBody(type, data);
    if (message !== undefined) return message;
    throw new MalformedMessage(`a message of type ${type}, or of a change, that there is not`);
  } catch (cause) {
    throw malformed(bytes, cause);
  }
}

function malformed(bytes: Uint8Array, cause: unknown): MalformedMessage {
  if (cause instanceof MalformedMessage) return cause;
  return new MalformedMessage(`${bytes.length} bytes that are no message: ${messageOf(cause)}`);
}

function decodeBody(type: number, data: Uint8Array): Message | undefined {
  switch (type) {
    case MessageType.NODE_EVENT: {
      const event = read(NodeEventSchema, data);
      const change = joinOrLeave(event.type);
      return change && { kind: "node", change, time: Number(event.lTime), node: event.nodeName };
    }
    case MessageType.NETWORK_EVENT: {
      const event = read(NetworkEventSchema, data);
      const change = joinOrLeave(event.type);
      const { lTime, nodeName: node, networkId: network } = event;
      return change && { kind: "network", change, time: Number(lTime), node, network };
    }
    case MessageType.TABLE_EVENT:
      return decodeTableEvent(data);
    case MessageType.BULK_SYNC: {
      const { lTime, unsolicited, nodeName: node, networks, payload } = read(BulkSyncMessageSchema, data);
      return { kind: "bulk-sync", time: Number(lTime), unsolicited, node, networks, payload };
    }
    case MessageType.COMPOUND:
      return {
        kind: "compound",
        parts: entriesOf(data, 1, CompoundMessage_SimpleMessageSchema, ({ Payload }) => Payload),
      };
    case MessageType.PUSH_PULL: {
      const { lTime, nodeName } = read(NetworkPushPullHeadSchema, data);
      const attachments = entriesOf(data, 2, NetworkEntrySchema, (entry) => ({
        network: entry.networkId,
        time: Number(entry.lTime),
        node: entry.nodeName,
        leaving: entry.leaving,
      }));
      return { kind: "push-pull", time: Number(lTime), node: nodeName, attachments };
    }
    default:
      return undefined;
  }
}

/**
 * Yields the entries of a repeated field one by one. A list of many short entries would take a hundred times the memory
 * of the message.
 */
function* entriesOf<T extends ProtobufMessage, Entry>(
  data: Uint8Array,
  field: number,
  schema: GenMessage<T>,
  entryOf: (message: T) => Entry,
): Generator<Entry> {
  try {
    limitFields(data, []);
    const input = new BinaryReader(data);
    while (input.pos < input.len) {
      const [number, type] = input.tag();
      if (number === field && type === WireType.LengthDelimited) yield entryOf(read(schema, input.bytes()));
      else input.skip(type, number);
    }
  } catch (cause) {
    throw malformed(data, cause);
  }
}

function decodeTableEvent(data: Uint8Array): Message | undefined {
  const event = read(TableEventSchema, data);
  const change = tableChange(event.type);
  if (change === undefined) return undefined;
  return {
    kind: "table",
    change,
    time: Number(event.lTime),
    node: event.nodeName,
    network: event.networkId,
    table: event.tableName,
    key: event.key,
    value: event.value,
    residualSeconds: event.residualReapTime,
  };
}

/** Node events and network events use the same numbers for join and leave. */
function joinOrLeave(type: number): "join" | "leave" | undefined {
  if (type === NodeEvent_Type.JOIN) return "join";
  return type === NodeEvent_Type.LEAVE ? "leave" : undefined;
}

function tableChange(type: number): "create" | "update" | "delete" | undefined {
  if (type === TableEvent_Type.CREATE) return "create";
  if (type === TableEvent_Type.UPDATE) return "update";
  return type === TableEvent_Type.DELETE ? "delete" : undefined;
}

type ProtobufMessage = ReturnType<typeof create>;

function wrap<T extends ProtobufMessage>(
  type: MessageType,
  schema: GenMessage<T>,
  init: MessageInitShape<GenMessage<T>>,
): Uint8Array {
  return envelope(type, toBinary(schema, create(schema, init)));
}

/** Shared by all messages: a new writer for each event would be most of the cost of encoding a large table. */
const writer = new BinaryWriter();

/** Encodes a GossipMessage. Omits empty data, as proto3 does. */
function envelope(type: MessageType, data: Uint8Array): Uint8Array {
  writer.tag(1, WireType.Varint).int32(type);
  if (data.length > 0) writer.tag(2, WireType.LengthDelimited).bytes(data);
  return writer.finish();
}

/** Decodes a protobuf message. Drops unknown fields, which later versions of the protocol may add. */
function read<T extends ProtobufMessage>(schema: GenMessage<T>, bytes: Uint8Array): T {
  limitFields(bytes, schema.fields);
  return fromBinary(schema, bytes, { readUnknownFields: false });
}

/** The most fields of a message that are decoded at once, and the most that are skipped. */
const maxFields = { decoded: 65_536, skipped: 1 << 20 };

/** Throws GOSSIP_MALFORMED if a message has too many fields. It has room for ten million, and each can take a microsecond. */
function limitFields(bytes: Uint8Array, decoded: readonly { readonly number: number }[]): void {
  if (bytes.length <= maxFields.decoded) return;
  const left = { ...maxFields };
  const input = new BinaryReader(bytes);
  while (input.pos < input.len) {
    const [field, type] = input.tag();
    // A group has any number of fields in it. The protocol has no groups.
    if (type === WireType.StartGroup) throw new MalformedMessage("a message with a group of fields");
    const kind = decoded.some(({ number }) => number === field) ? "decoded" : "skipped";
    if (--left[kind] < 0) throw new MalformedMessage(`a message with more than ${maxFields[kind]} fields`);
    input.skip(type);
  }
}

/** Satisfies the types of the protobuf library, which exclude shared memory. weft does not use shared memory here. */
function plain(bytes: Uint8Array): Uint8Array<ArrayBuffer> {
  return bytes as Uint8Array<ArrayBuffer>;
}
