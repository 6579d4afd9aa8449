import { messageType, wireLimits } from "./message-type.ts";
import { fields, type MsgpackReader } from "./msgpack-reader.ts";
import { MsgpackWriter } from "./msgpack-writer.ts";

/**
 * The sender of a ping, and the address for the answer, in case NAT changes the source of the packet. Old peers do not
 * send it.
 */
export interface PingSource {
  /** 4 or 16 bytes, or empty. */
  readonly address: Uint8Array;
  readonly port: number;
  readonly node: string;
}

/** Asks whether a node is alive. `node` is its name. Another node at the same address does not answer. */
export interface Ping {
  readonly seqNo: number;
  readonly node: string;
  readonly source: PingSource;
}

/** Asks a member to ping `node`. If `nack` is true, the member also reports that it got no answer. */
export interface IndirectPing {
  readonly seqNo: number;
  readonly target: Uint8Array;
  readonly port: number;
  readonly node: string;
  readonly nack: boolean;
  readonly source: PingSource;
}

/** The answer to a ping. */
export interface Ack {
  readonly seqNo: number;
  /** Data of the peer's `ackPayload` hook. May be empty. */
  readonly payload: Uint8Array;
}

/** Report by `from` that `node` is suspect or dead. If a node reports its own death, it has left. */
export interface FailureReport {
  readonly incarnation: number;
  readonly node: string;
  readonly from: string;
}

/** Report that `node` is alive, with its current data. */
export interface Alive {
  readonly incarnation: number;
  readonly node: string;
  /** 4 or 16 bytes. */
  readonly address: Uint8Array;
  /** 0 if the peer has protocol version 1. */
  readonly port: number;
  readonly meta: Uint8Array;
  /** {@link Versions} as six bytes. Old peers send none. */
  readonly versions: Uint8Array;
}

/** State of one node in a push/pull. */
export interface PushNode extends Alive {
  /** 0 alive, 1 suspect, 2 dead, 3 left. */
  readonly state: number;
}

/** Header of a push/pull. */
export interface PushPullHead {
  readonly nodes: number;
  readonly userStateLength: number;
  readonly join: boolean;
}

const empty: Uint8Array = new Uint8Array(0);
const maxPort = 0xffff;

// Names of the fields in memberlist's messages (net.go).
const pingFields = fields("Node", "SeqNo", "SourceAddr", "SourceNode", "SourcePort");
const indirectFields = fields(
  "Nack",
  "Node",
  "Port",
  "SeqNo",
  "SourceAddr",
  "SourceNode",
  "SourcePort",
  "Target",
);
const ackFields = fields("Payload", "SeqNo");
const failureReportFields = fields("From", "Incarnation", "Node");
const aliveFields = fields("Addr", "Incarnation", "Meta", "Node", "Port", "Vsn");
const pushNodeFields = fields("Addr", "Incarnation", "Meta", "Name", "Port", "State", "Vsn");
const headFields = fields("Join", "Nodes", "UserStateLen");

/** Encodes a ping, type byte included. */
export function encodePing({ seqNo, node, source }: Ping): Buffer {
  const out = new MsgpackWriter(64 + node.length + source.node.length);
  out.byte(messageType.ping).map(2 + sourcePairs(source));
  out.text("Node").text(node).text("SeqNo").uint(seqNo);
  return withSource(out, source).written;
}

/** Decodes a ping. `input` stands after the type byte. Throws {@link MalformedMessage}, like all decoders here. */
export function decodePing(input: MsgpackReader): Ping {
  const pairs = input.map();
  let seqNo = 0;
  let node = "";
  let address = empty;
  let port = 0;
  let from = "";
  for (let i = 0; i < pairs; i++) {
    const name = input.field(pingFields, i);
    if (name === "SeqNo") seqNo = input.u32();
    else if (name === "Node") node = input.text(wireLimits.name);
    else if (name === "SourceAddr") address = input.raw(16);
    else if (name === "SourcePort") port = input.uint(maxPort);
    else if (name === "SourceNode") from = input.text(wireLimits.name);
    else input.skip();
  }
  return { seqNo, node, source: { address, port, node: from } };
}

/** Encodes an indirect ping, type byte included. */
export function encodeIndirectPing({ seqNo, target, port, node, nack, source }: IndirectPing): Buffer {
  const out = new MsgpackWriter(128 + node.length + source.node.length);
  out.byte(messageType.indirectPing).map(5 + sourcePairs(source));
  out.text("Nack").bool(nack).text("Node").text(node).text("Port").uint(port).text("SeqNo").uint(seqNo);
  return withSource(out, source).text("Target").bytes(target).written;
}

export function decodeIndirectPing(input: MsgpackReader): IndirectPing {
  const pairs = input.map();
  const found = { seqNo: 0, target: empty, port: 0, node: "", nack: false };
  const source = { address: empty, port: 0, node: "" };
  for (let i = 0; i < pairs; i++) {
    const name = input.field(indirectFields, i);
    if (name === "SeqNo") found.seqNo = input.u32();
    else if (name === "Target") found.target = input.raw(16);
    else if (name === "Port") found.port = input.uint(maxPort);
    else if (name === "Node") found.node = input.text(wireLimits.name);
    else if (name === "Nack") found.nack = input.bool();
    else if (name === "SourceAddr") source.address = input.raw(16);
    else if (name === "SourcePort") source.port = input.uint(maxPort);
    else if (name === "SourceNode") source.node = input.text(wireLimits.name);
    else input.skip();
  }
  return { ...found, source };
}

/** Encodes an ack, type byte included. */
export function encodeAck({ seqNo, payload }: Ack): Buffer {
  const out = new MsgpackWriter(32 + payload.length).byte(messageType.ack).map(2);
  return out.text("Payload").bytes(payload).text("SeqNo").uint(seqNo).written;
}

export function decodeAck(input: MsgpackReader): Ack {
  const pairs = input.map();
  let seqNo = 0;
  let payload = empty;
  for (let i = 0; i < pairs; i++) {
    const name = input.field(ackFields, i);
    if (name === "SeqNo") seqNo = input.u32();
    else if (name === "Payload") payload = input.raw(wireLimits.ackPayload);
    else input.skip();
  }
  return { seqNo, payload };
}

/** Encodes a nack, type byte included. */
export function encodeNack(seqNo: number): Buffer {
  return new MsgpackWriter(16).byte(messageType.nack).map(1).text("SeqNo").uint(seqNo).written;
}

/** Returns the sequence number of a nack. */
export function decodeNack(input: MsgpackReader): number {
  return decodeAck(input).seqNo;
}

/** Encodes a suspect or dead message, type byte included. */
export function encodeFailureReport(
  kind: "suspect" | "dead",
  { incarnation, node, from }: FailureReport,
): Buffer {
  const out = new MsgpackWriter(48 + node.length + from.length).byte(messageType[kind]).map(3);
  return out.text("From").text(from).text("Incarnation").uint(incarnation).text("Node").text(node).written;
}

export function decodeFailureReport(input: MsgpackReader): FailureReport {
  const pairs = input.map();
  let incarnation = 0;
  let node = "";
  let from = "";
  for (let i = 0; i < pairs; i++) {
    const name = input.field(failureReportFields, i);
    if (name === "From") from = input.text(wireLimits.name);
    else if (name === "Incarnation") incarnation = input.u32();
    else if (name === "Node") node = input.text(wireLimits.name);
    else input.skip();
  }
  return { incarnation, node, from };
}

/** Encodes an alive message, type byte included. */
export function encodeAlive(alive: Alive): Buffer {
  const { incarnation, node, address, port, meta, versions } = alive;
  const out = new MsgpackWriter(96 + node.length + meta.length).byte(messageType.alive).map(6);
  out.text("Addr").bytes(address).text("Incarnation").uint(incarnation).text("Meta").bytes(meta);
  return out.text("Node").text(node).text("Port").uint(port).text("Vsn").bytes(versions).written;
}

export function decodeAlive(input: MsgpackReader): Alive {
  const pairs = input.map();
  let incarnation = 0;
  let node = "";
  let address = empty;
  let port = 0;
  let meta = empty;
  let versions = empty;
  for (let i = 0; i < pairs; i++) {
    const name = input.field(aliveFields, i);
    if (name === "Addr") address = input.raw(16);
    else if (name === "Incarnation") incarnation = input.u32();
    else if (name === "Meta") meta = input.raw(wireLimits.meta);
    else if (name === "Node") node = input.text(wireLimits.name);
    else if (name === "Port") port = input.uint(maxPort);
    else if (name === "Vsn") versions = input.raw(16);
    else input.skip();
  }
  return { incarnation, node, address, port, meta, versions };
}

/** Writes the state of one node in a push/pull. */
export function writePushNode(out: MsgpackWriter, one: PushNode): void {
  out.map(7).text("Addr").bytes(one.address).text("Incarnation").uint(one.incarnation);
  out.text("Meta").bytes(one.meta).text("Name").text(one.node).text("Port").uint(one.port);
  out.text("State").uint(one.state).text("Vsn").bytes(one.versions);
}

/** Reads the state of one node in a push/pull. */
export function readPushNode(input: MsgpackReader): PushNode {
  const pairs = input.map();
  let incarnation = 0;
  let node = "";
  let address = empty;
  let port = 0;
  let meta = empty;
  let versions = empty;
  let state = 0;
  for (let i = 0; i < pairs; i++) {
    const name = input.field(pushNodeFields, i);
    if (name === "Addr") address = input.raw(16);
    else if (name === "Incarnation") incarnation = input.u32();
    else if (name === "Meta") meta = input.raw(wireLimits.meta);
    else if (name === "Name") node = input.text(wireLimits.name);
    else if (name === "Port") port = input.uint(maxPort);
    else if (name === "State") state = input.uint(0xff);
    else if (name === "Vsn") versions = input.raw(16);
    else input.skip();
  }
  return { incarnation, node, address, port, meta, versions, state };
}

/** Writes the header of a push/pull, without the type byte. */
export function writePushPullHead(out: MsgpackWriter, { nodes, userStateLength, join }: PushPullHead): void {
  out.map(3).text("Join").bool(join).text("Nodes").int(nodes).text("UserStateLen").int(userStateLength);
}

/** Reads the header of a push/pull. Throws if it announces more nodes or user state than {@link wireLimits} allows. */
export function readPushPullHead(input: MsgpackReader): PushPullHead {
  const pairs = input.map();
  const head = { nodes: 0, userStateLength: 0, join: false };
  for (let i = 0; i < pairs; i++) {
    const name = input.field(headFields, i);
    if (name === "Join") head.join = input.bool();
    else if (name === "Nodes") head.nodes = input.uint(wireLimits.nodes);
    else if (name === "UserStateLen") head.userStateLength = input.uint(wireLimits.stream);
    else input.skip();
  }
  return head;
}

const userFields = fields("UserMsgLen");

/** Encodes a user message for a stream, type byte included. In a packet, a user message has no length field. */
export function encodeStreamUserMessage(message: Uint8Array): Buffer {
  const out = new MsgpackWriter(32 + message.length).byte(messageType.user).map(1);
  return out.text("UserMsgLen").int(message.length).append(message).written;
}

/** Reads the header of a user message on a stream. Returns the length of the message, which follows. */
export function readUserMessageHead(input: MsgpackReader): number {
  const pairs = input.map();
  let length = 0;
  for (let i = 0; i < pairs; i++) {
    if (input.field(userFields, i) === "UserMsgLen") length = input.uint(wireLimits.userMessage);
    else input.skip();
  }
  return length;
}

const errorFields = fields("Error");

/** Encodes the reason why a request on a stream was refused, type byte included. */
export function encodeError(error: string): Buffer {
  return new MsgpackWriter(32 + error.length).byte(messageType.error).map(1).text("Error").text(error)
    .written;
}

/** Reads the reason that {@link encodeError} wrote. */
export function readError(input: MsgpackReader): string {
  const pairs = input.map();
  let error = "";
  for (let i = 0; i < pairs; i++) {
    if (input.field(errorFields, i) === "Error") error = input.text(1024);
    else input.skip();
  }
  return error;
}

function sourcePairs({ address, port, node }: PingSource): number {
  return Number(address.length > 0) + Number(port > 0) + Number(node !== "");
}

/** Writes the fields that are not empty, like Go's `omitempty`. */
function withSource(out: MsgpackWriter, { address, port, node }: PingSource): MsgpackWriter {
  if (address.length > 0) out.text("SourceAddr").raw(address);
  if (node !== "") out.text("SourceNode").text(node);
  if (port > 0) out.text("SourcePort").uint(port);
  return out;
}
