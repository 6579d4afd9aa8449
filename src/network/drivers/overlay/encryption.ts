import { createSecretKey, hkdfSync } from "node:crypto";
import { addressToBytes, type IpAddress } from "../../../core/index.ts";
import { encryptedMark, hostNetns, type KernelObject } from "../../../linux/kernel/index.ts";
import { tunnelPorts } from "../firewall/overlay-guard.ts";

/** One end of an encrypted tunnel. */
export interface EncryptingHost {
  readonly vtep: IpAddress;
  /**
   * Changes whenever the host deletes or loses its IPsec states; newer epochs sort later. This keeps SPIs
   * from being reused: a new state restarts its sequence numbers at 1, so the peer would drop its packets as
   * replays.
   */
  readonly epoch: string;
}

/** This host's IPsec configuration for encrypted overlay networks. */
export interface EncryptionConfig {
  readonly own: EncryptingHost;
  /** The cluster's data path port. */
  readonly port: number;
  /** The cluster's base64-encoded secrets. The first is used for sending. */
  readonly secrets: readonly string[];
  readonly peers: readonly EncryptingHost[];
}

/** Sizes of the derived AES-256 key with its 4-byte salt (RFC 4106 §8.1), and of the SPI. */
const keyBytes = 32 + 4;
const spiBytes = 4;
/** SPIs below 256 are reserved (RFC 4303 §2.1). */
const firstSpi = 256;

/**
 * Plans the IPsec states and policies for each peer. There is an inbound state per secret, so no packets are
 * lost during key rotation. Outbound traffic uses the first secret.
 */
export function planEncryption({ own, port, secrets, peers }: EncryptionConfig): readonly KernelObject[] {
  const [sending] = secrets;
  if (sending === undefined) return [];
  return peers.flatMap((peer): readonly KernelObject[] => {
    const [local, remote] = [own.vtep, peer.vtep];
    const outbound = deriveKey(sending, own, peer);
    return [
      ...secrets.map(
        (secret): KernelObject => ({
          kind: "ipsec-state",
          netns: hostNetns,
          source: remote,
          destination: local,
          ...deriveKey(secret, peer, own),
        }),
      ),
      { kind: "ipsec-state", netns: hostNetns, source: local, destination: remote, sends: true, ...outbound },
      {
        kind: "ipsec-policy",
        netns: hostNetns,
        source: local,
        destination: remote,
        port: tunnelPorts(port).encrypted,
        mark: encryptedMark,
        spi: outbound.spi,
      },
    ];
  });
}

/** Derives a key and SPI from a cluster secret with HKDF (RFC 5869). Both ends get the same result. */
function deriveKey(secret: string, from: EncryptingHost, to: EncryptingHost) {
  const info = Buffer.concat([
    Buffer.from(`weft esp ${from.epoch} ${to.epoch} `),
    addressToBytes(from.vtep),
    addressToBytes(to.vtep),
  ]);
  const bytes = Buffer.from(hkdfSync("sha256", Buffer.from(secret, "base64"), "", info, keyBytes + spiBytes));
  const spi = firstSpi + (bytes.readUInt32BE(keyBytes) % (2 ** 32 - firstSpi));
  return { spi, key: createSecretKey(bytes.subarray(0, keyBytes)) };
}
