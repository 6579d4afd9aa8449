import { RawHost } from "../packets/index.ts";
import { labelsIn } from "./attack.ts";
import { until } from "./until.ts";

/** Waits until a packet has arrived for each of `labels`. Returns all labels captured so far. */
export type Hear = (...labels: readonly string[]) => Promise<ReadonlySet<string>>;

/**
 * Filters out the outer VXLAN packets that a host also captures. A captured packet starts at either the IPv4
 * header or the UDP header.
 */
function isNoTunnel(packet: Buffer): boolean {
  return [28, 8].every((at) => packet.length < at + 4 || packet.readUInt32BE(at) !== vxlanFlags);
}

/** The first word of a VXLAN header (RFC 7348 §5). */
const vxlanFlags = 0x0800_0000;

/** Runs `work` while capturing labeled packets that pass the firewall in each namespace in `paths`. */
export async function withEars<T>(paths: readonly string[], work: (hear: Hear) => Promise<T>): Promise<T> {
  const ears = paths.map((path) => RawHost.open(path));
  const heard = new Set<string>();
  try {
    return await work(async (...labels) => {
      const missing = () => labels.filter((label) => !heard.has(label));
      const isComplete = () => {
        for (const label of labelsIn(ears.flatMap((ear) => ear.heard()).filter(isNoTunnel))) heard.add(label);
        return missing().length === 0;
      };
      await until("all packets have arrived", isComplete, () => missing().join("; "));
      return heard;
    });
  } finally {
    for (const ear of ears) ear.close();
  }
}
