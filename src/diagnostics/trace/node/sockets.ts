// The kernel completes a handshake even if the server is frozen, and a new connection can work while the
// application's own connections are stuck. Both show up in socket statistics.

import { type Clock, waitUntil } from "../../../core/index.ts";
import { listTcpSockets, type TcpSocket, unreadUdpBytes } from "../../../linux/kernel/index.ts";
import { limits, type NetnsReport, type Symptom, type TraceEvent } from "../protocol/evidence.ts";
import type { ProbeRound } from "../protocol/rpcs.ts";
import { hasArrived, isStart } from "../verdict/path.ts";

/** How long a busy server may take to pick up a probe. */
const acceptWait = { timeoutMs: 3000, intervalMs: 40 } as const;
/** How long a queue must go without progress to count as stalled. */
const stalledMs = 5000;

/** Inspects the sockets in one namespace that the traced probes relate to. Throws KernelError. */
export async function inspectSockets(
  netns: string,
  { protocol }: Pick<ProbeRound, "protocol">,
  traceEvents: readonly TraceEvent[],
  clock: Clock,
): Promise<Pick<NetnsReport, "unaccepted" | "symptoms">> {
  const forward = traceEvents.filter(({ direction }) => direction === "forward");
  const [sent, arrived] = [forward.filter(isStart), forward.filter(hasArrived)];
  const [peerPort, port] = [sent[0]?.destinationPort, arrived[0]?.destinationPort];
  const probesOf = (events: readonly TraceEvent[]) => [
    ...new Set(events.flatMap(({ probe }) => probe ?? [])),
  ];
  if (protocol === "udp")
    return {
      unaccepted: port === undefined || (await isReading(netns, port, clock)) ? [] : probesOf(arrived),
    };

  // The probe has sent its FIN, which also wakes a server that uses TCP_DEFER_ACCEPT.
  let inbound: readonly TcpSocket[] = [];
  const isQueued = ({ sourcePort }: TraceEvent) =>
    inbound.some((one) => !one.isOwned && one.peerPort === sourcePort);
  if (port !== undefined)
    await waitUntil(clock, acceptWait, () => {
      inbound = listTcpSockets(netns, { port }).filter(({ peer }) =>
        arrived.some(({ source }) => source === peer),
      );
      return !arrived.some(isQueued);
    });
  const outbound = (peerPort === undefined ? [] : listTcpSockets(netns, { peerPort })).filter(({ peer }) =>
    sent.some(({ destination }) => destination === peer),
  );
  const symptoms = [
    ...inbound.flatMap((socket) => symptomOf(socket, "server") ?? []),
    ...outbound.flatMap((socket) => symptomOf(socket, "client") ?? []),
  ];
  return { unaccepted: probesOf(arrived.filter(isQueued)), symptoms: symptoms.slice(0, limits.items) };
}

/** Whether a UDP server's queue is empty or shrinks. A busy server's may never be empty. */
function isReading(netns: string, port: number, clock: Clock): Promise<boolean> {
  let longest = 0;
  return waitUntil(clock, acceptWait, () => {
    const queued = unreadUdpBytes(netns, port);
    longest = Math.max(longest, queued);
    return queued === 0 || queued < longest;
  });
}

/** Returns what is wrong with a connection, if anything. Four timeouts in a row take at least 3 s. */
export function symptomOf(socket: TcpSocket, role: "client" | "server"): Symptom | undefined {
  const { timeouts, unreadBytes, sent, retransmitted } = socket;
  if (socket.isConnecting) return timeouts >= 2 ? "connecting" : undefined;
  if (!socket.isEstablished) return undefined;
  if (timeouts >= 4) return "unacknowledged";
  const isUntouched = unreadBytes > 0 && unreadBytes === socket.receivedBytes && sent === 0;
  if (role === "server" && isUntouched && socket.sinceReceivedMs > stalledMs) return "unread";
  if (socket.unsentBytes > 0 && socket.sinceSentMs > stalledMs) return "blocked";
  return retransmitted >= 5 && retransmitted > 0.03 * sent ? "retransmitting" : undefined;
}
