import { createSecretKey, hkdfSync } from "node:crypto";
import { addressToBytes, type IpAddress } from "../../core/index.ts";
import { encryptedMark, hostNetns, type KernelObject } from "../../kernel/index.ts";
import { tunnelPorts } from "../firewall/overlay-guard.ts";

/** One end of an encrypted tunnel. */
export interface EncryptingHost {
  readonly vtep: IpAddress;
  /**
   * A text that the host replaces when it has deleted or lost IPsec states. A later one sorts after all former ones. So no two states ever have the same SPI:
   * a new state counts its packets from 1 again, and the other host would drop them as replayed.
   */
  readonly epoch: string;
}

/** What this host needs to exchange encrypted packets with others. */
export interface Encryption {
  readonly own: EncryptingHost;
  /** The cluster's data path port. */
  readonly port: number;
  /** The secrets of the cluster in base64, the one to encrypt with first. */
  readonly secrets: readonly string[];
  readonly peers: readonly EncryptingHost[];
}

/** Length of a key of AES-256 with its salt of 4 bytes (RFC 4106 §8.1), and of the number for the SPI after it. */
const keyBytes = 32 + 4;
const spiBytes = 4;
/** SPIs below are reserved (RFC 4303 §2.1). */
const firstSpi = 256;

/**
 * Returns the objects by which this host and each peer encrypt the packets of overlay networks to each other. There is an
 * IPsec state for each direction and secret, so that packets of both arrive while the secrets change. The policy sends with
 * the first secret.
 */
export function planEncryption({ own, port, secrets, peers }: Encryption): readonly KernelObject[] {
  const [sending] = secrets;
  if (sending === undefined) return [];
  return peers.flatMap((peer): readonly KernelObject[] => {
    const [here, there] = [own.vtep, peer.vtep];
    const sent = derived(sending, own, peer);
    return [
      ...secrets.map(
        (secret): KernelObject => ({
          kind: "ipsec-state",
          netns: hostNetns,
          source: there,
          destination: here,
          ...derived(secret, peer, own),
        }),
      ),
      { kind: "ipsec-state", netns: hostNetns, source: here, destination: there, sends: true, ...sent },
      {
        kind: "ipsec-policy",
        netns: hostNetns,
        source: here,
        destination: there,
        port: tunnelPorts(port).encrypted,
        mark: encryptedMark,
        spi: sent.spi,
      },
    ];
  });
}

/** Derives a state's key and SPI from a secret of the cluster, by HKDF (RFC 5869). Both hosts derive the same. */
function derived(secret: string, from: EncryptingHost, to: EncryptingHost) {
  const info = Buffer.concat([
    Buffer.from(`weft esp ${from.epoch} ${to.epoch} `),
    addressToBytes(from.vtep),
    addressToBytes(to.vtep),
  ]);
  const bytes = Buffer.from(hkdfSync("sha256", Buffer.from(secret, "base64"), "", info, keyBytes + spiBytes));
  const spi = firstSpi + (bytes.readUInt32BE(keyBytes) % (2 ** 32 - firstSpi));
  return { spi, key: createSecretKey(bytes.subarray(0, keyBytes)) };
}
