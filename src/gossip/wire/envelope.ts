import { WeftError } from "../../core/index.ts";
import type { Keyring, SealVersion } from "./keyring.ts";
import { messageType } from "./message-type.ts";

/**
 * The label of a cluster as bytes, or no bytes. Its packets and streams begin with the label, and encryption
 * authenticates it.
 */
export type Label = Buffer;

/** How a node wraps its packets and streams. */
export interface Envelope {
  readonly label: Label;
  /** Accepts only data without a label, because a proxy in front of this node removes the labels. */
  readonly skipInboundLabelCheck: boolean;
  readonly keyring: Keyring | undefined;
  /** Refuses data that no key decrypts. False only while a running cluster is being encrypted. */
  readonly verifyIncoming: boolean;
  /** Encrypts outgoing data. False only while a running cluster is being encrypted. */
  readonly verifyOutgoing: boolean;
  readonly sealVersion: SealVersion;
}

/** Encodes a label. An empty text means no label. Throws INVALID_OPTION for more than 255 bytes. */
export function labelOf(text: string): Label {
  const label = Buffer.from(text);
  if (label.length > 255)
    throw new WeftError("INVALID_OPTION", `label of ${label.length} bytes: it should have at most 255`);
  return label;
}

/** Returns how many bytes of each packet the label takes. */
export function labelOverhead(label: Label): number {
  return label.length === 0 ? 0 : 2 + label.length;
}

/** Returns the header with which packets and streams begin. It is empty without a label (memberlist: label.go). */
export function labelHeader(label: Label): Buffer {
  return label.length === 0 ? label : Buffer.concat([Buffer.of(messageType.hasLabel, label.length), label]);
}

const noLabel: Label = Buffer.alloc(0);

/** Splits `bytes` into the label and the rest. Returns undefined when the header is truncated or has an empty label. */
export function splitLabel(bytes: Buffer): { readonly label: Label; readonly rest: Buffer } | undefined {
  if (bytes[0] !== messageType.hasLabel) return { label: noLabel, rest: bytes };
  const length = bytes[1] ?? 0;
  if (length === 0 || bytes.length < 2 + length) return undefined;
  return { label: bytes.subarray(2, 2 + length), rest: bytes.subarray(2 + length) };
}

/** Whether data with the label `found` is for this cluster. */
export function labelFits({ label, skipInboundLabelCheck }: Envelope, found: Label): boolean {
  return skipInboundLabelCheck ? found.length === 0 : label.equals(found);
}
