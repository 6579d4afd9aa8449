import { RawHost } from "../packets/index.ts";
import { labelsIn } from "./attack.ts";
import { until } from "./until.ts";

/** Listens until packets with all `labels` have arrived. Returns all labels that have arrived so far. */
export type Hear = (...labels: readonly string[]) => Promise<ReadonlySet<string>>;

/** A host also hears the packets around the frames of its tunnels. They begin with an IPv4 header, or with the UDP header. */
function isNoTunnel(packet: Buffer): boolean {
  return [28, 8].every((at) => packet.length < at + 4 || packet.readUInt32BE(at) !== vxlanFlags);
}

/** The first word of a VXLAN header (RFC 7348 §5). */
const vxlanFlags = 0x0800_0000;

/** Runs `work` while raw sockets hear the labelled packets that pass the firewalls of the namespaces at `paths`. */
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
