import type { TcpSocket } from "../../linux/kernel/index.ts";

/** How long a request must go without a response to count as awaited. */
export const overdueMs = 3000;
/** The longest that a host delays an ACK (RFC 9293, section 3.8.6.3). A later one belongs to a keepalive. */
const maxAckDelayMs = 500;

/** Whether a client's last request on a connection has had no response for seconds. */
export function isOverdue({
  sinceSentMs,
  sinceReceivedMs,
  sinceAcknowledgedMs,
  receivedBytes,
}: Pick<TcpSocket, "sinceSentMs" | "sinceReceivedMs" | "sinceAcknowledgedMs" | "receivedBytes">): boolean {
  // A server that has never sent anything may only collect logs or metrics.
  if (sinceSentMs <= overdueMs || receivedBytes === 0) return false;
  if (sinceSentMs !== sinceReceivedMs) return sinceSentMs < sinceReceivedMs;
  // The kernel's clock is too coarse to order the two. But a response acknowledges its request, so only a request
  // without one gets a separate, delayed ACK.
  const ackDelayMs = sinceSentMs - sinceAcknowledgedMs;
  return ackDelayMs > 0 && ackDelayMs <= maxAckDelayMs;
}
