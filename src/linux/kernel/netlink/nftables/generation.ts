import { attribute, attributes } from "../attributes.ts";
import type { NetlinkMessage } from "../message.ts";
import { readMessages, splitNfgenmsg } from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";
import { text, u32be } from "../wire.ts";
import { required } from "./codecs.ts";
import { messageType, request } from "./protocol.ts";

const newGeneration = messageType("NFT_MSG_NEWGEN");

/** The version of a network namespace's ruleset. Every transaction increments `id`. */
export interface Generation {
  readonly id: number;
  /**
   * ID of the requesting thread or, in a notification, of the thread that committed the transaction. Always
   * relative to the initial PID namespace.
   */
  readonly pid: number;
  /** The thread's name, up to 15 bytes, such as `nft` or `iptables`. */
  readonly process: string;
}

/** Codec for the NFTA_GEN_* attributes. */
const generationAttributes = attributes({
  id: attribute(1, u32be),
  pid: attribute(2, u32be),
  process: attribute(3, text),
});

/** Decodes NFT_MSG_NEWGEN, which ends a transaction's notifications. Returns undefined for other messages. */
export function decodeGeneration(message: NetlinkMessage): Generation | undefined {
  if (message.type !== newGeneration) return undefined;
  const { id = 0, pid = 0, process = "" } = generationAttributes.read(splitNfgenmsg(message).attributes);
  return { id, pid, process };
}

/**
 * Returns the current ruleset generation. Its `pid` is the calling thread's ID in the initial PID namespace.
 * Throws KernelError.
 */
export function queryGeneration(socket: NetlinkSocket): Generation {
  const call = request({
    call: "NFT_MSG_GETGEN",
    object: "generation",
    codec: generationAttributes,
    value: {},
  });
  return required(socket.get(call, decodeGeneration, []), "NFT_MSG_NEWGEN");
}

/** Returns the current ruleset generation ID. Throws KernelError. */
export function getGeneration(socket: NetlinkSocket): number {
  return queryGeneration(socket).id;
}

/** Filter spec that drops the NFNLGRP_NFTABLES notifications caused by a given thread. */
export interface GenerationsFilter {
  readonly filter: "generations";
  /** Thread ID in the initial PID namespace; see {@link queryGeneration}. */
  readonly exceptThread: number;
}

/**
 * Drops the nftables notifications caused by one thread. A transaction's notifications are buffered until the
 * kernel reports which thread committed it.
 */
export class GenerationFilter {
  readonly #exceptThread: number;
  #pending: Uint8Array[] = [];

  constructor({ exceptThread }: GenerationsFilter) {
    this.#exceptThread = exceptThread;
  }

  pass(datagram: Buffer): readonly Uint8Array[] {
    this.#pending.push(Uint8Array.prototype.slice.call(datagram));
    for (const message of readMessages(datagram)) {
      const pid = decodeGeneration(message)?.pid;
      if (pid === undefined) continue;
      const pending = this.#pending;
      this.#pending = [];
      return pid === this.#exceptThread ? [] : pending;
    }
    return [];
  }

  reset(): void {
    this.#pending = [];
  }
}
