// Places 20 orders a second until stdin closes, and prints each result as JSON. Every order uses a new
// connection and is never retried. Usage: node client.ts ADDRESS TIMEOUT_MS
import { randomUUID } from "node:crypto";
import { get, type IncomingMessage } from "node:http";
import { text } from "node:stream/consumers";

export interface Order {
  readonly id: string;
  /** In ms since the epoch. */
  readonly sentAt: number;
  readonly isConfirmed: boolean;
  /** The shop's version if it confirmed the order, and otherwise the error. */
  readonly result: string;
}

const [address, timeoutMs] = process.argv.slice(2);

async function placeOrder(): Promise<Order> {
  const order = { id: randomUUID(), sentAt: Date.now() };
  const options = { agent: false, signal: AbortSignal.timeout(Number(timeoutMs)) };
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) =>
      get(`http://${address}/cgi-bin/order?${order.id}`, options, resolve).on("error", reject),
    );
    const result = await text(response);
    return { ...order, isConfirmed: response.statusCode === 200 && /^v\d$/.test(result), result };
  } catch (error) {
    return { ...order, isConfirmed: false, result: String(error) };
  }
}

// The rate doesn't depend on the responses, so an outage can't hide by slowing the client down.
const timer = setInterval(async () => console.log(JSON.stringify(await placeOrder())), 50);
process.stdin.on("end", () => clearInterval(timer)).resume();
