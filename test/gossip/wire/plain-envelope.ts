import { type Envelope, labelOf } from "../../../src/gossip/wire/index.ts";

/** Packets and streams without label and encryption. */
export const plainEnvelope: Envelope = {
  label: labelOf(""),
  skipInboundLabelCheck: false,
  keyring: undefined,
  verifyIncoming: true,
  verifyOutgoing: true,
  sealVersion: 1,
};
