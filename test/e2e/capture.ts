import { RawHost } from "../support/packets/index.ts";
import { labelsIn } from "./attack.ts";
import { until } from "./until.ts";

/** Waits until a packet has arrived for each of `labels`. Returns all labels captured so far. */
export type WaitForLabels = (...labels: readonly string[]) => Promise<ReadonlySet<string>>;

/**
 * Filters out the outer VXLAN packets that a host also captures. A captured packet starts at either the IPv4
 * header or the UDP header.
 */
function isNotVxlan(packet: Buffer): boolean {
  return [28, 8].every((at) => packet.length < at + 4 || packet.readUInt32BE(at) !== vxlanFlags);
}

/** The first word of a VXLAN header (RFC 7348 §5). */
const vxlanFlags = 0x0800_0000;

/** Runs `work` while capturing labeled packets that pass the firewall in each namespace in `paths`. */
export async function withCapture<T>(
  paths: readonly string[],
  work: (waitFor: WaitForLabels) => Promise<T>,
): Promise<T> {
  const sockets = paths.map((path) => RawHost.open(path));
  const received = new Set<string>();
  try {
    return await work(async (...labels) => {
      const missing = () => labels.filter((label) => !received.has(label));
      const isComplete = () => {
        for (const label of labelsIn(sockets.flatMap((socket) => socket.drain()).filter(isNotVxlan)))
          received.add(label);
        return missing().length === 0;
      };
      await until("all packets have arrived", isComplete, () => missing().join("; "));
      return received;
    });
  } finally {
    for (const socket of sockets) socket.close();
  }
}
