import { type Clock, protocolNumbers, unlessError } from "../../../core/index.ts";
import { monitorDrops } from "../../../linux/kernel/netlink/index.ts";
import type { NodeReport } from "../protocol/evidence.ts";
import type { ProbeRound } from "../protocol/rpcs.ts";

/** Successful traces finish before this, and a lost probe is retransmitted after it. */
const startAfterMs = 600;
const ethernetBytes = 14;
const udpAndVxlanBytes = 16;

/** Returns a function that stops watching and returns the kernel's reason for dropping each probe or reply. */
export function watchDrops({ probes }: Pick<ProbeRound, "probes">, clock: Clock): () => NodeReport["drops"] {
  if (probes.length === 0) return () => undefined; // the monitor is too costly to run while waiting for a client
  const ended = new AbortController();
  let stop: ReturnType<typeof monitorDrops>;
  // The trace goes without reasons if the monitor is in use or overflows.
  const start = () => {
    if (!ended.signal.aborted) stop = unlessError("KERNEL", monitorDrops);
  };
  clock.sleep(startAfterMs, ended.signal).then(start, () => {}); // canceled when the trace ends
  return () => {
    ended.abort();
    const drops = stop && unlessError("KERNEL", stop);
    stop = undefined;
    return (
      drops &&
      probes.flatMap(({ tag }, probe) => {
        const drop = drops.find(({ frame }) => hasTag(frame, tag));
        return drop ? { probe, reason: drop.reason } : [];
      })
    );
  };
}

/** Whether a frame, or the frame that it tunnels, has `tag` as a port or ICMP echo ID. */
function hasTag(frame: Buffer, tag: number): boolean {
  const ip = frame.subarray(ethernetBytes);
  const [protocol, transport] = (ip[0] ?? 0) >> 4 === 6 ? [ip[6], ip.subarray(40)] : [ip[9], ip.subarray(20)];
  if (transport.length < 8) return false;
  if (protocol === protocolNumbers.udp && hasTag(transport.subarray(udpAndVxlanBytes), tag)) return true;
  const offsets = protocol === protocolNumbers.tcp || protocol === protocolNumbers.udp ? [0, 2] : [4];
  return offsets.some((at) => transport.readUInt16BE(at) === tag);
}
