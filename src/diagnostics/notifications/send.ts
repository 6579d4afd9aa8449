import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { type Clock, systemCodeOf, weftVersion, within } from "../../core/index.ts";

const timeoutMs = 10_000;

/** Why a request failed. `reason` has no part of the URL or the response. */
export interface SendFailure {
  readonly reason: string;
  /** Whether the receiver has refused this very body, so that sending it again is useless. */
  readonly isFinal: boolean;
}

export type Send = typeof send;

/** Posts `body` as JSON, or sends a GET request if there is none. Follows no redirect. */
export async function send(clock: Clock, url: string, body?: string): Promise<SendFailure | undefined> {
  const { request } = await (url.startsWith("https:") ? import("node:https") : import("node:http"));
  const headers = {
    "user-agent": `weft/${weftVersion}`,
    ...(body && { "content-type": "application/json" }),
  };
  try {
    const sent = request(url, { method: body === undefined ? "GET" : "POST", headers });
    using _closer = { [Symbol.dispose]: () => sent.on("error", () => {}).destroy() }; // which fails an unanswered request
    const [response]: IncomingMessage[] =
      (await within(clock, timeoutMs, once(sent.end(body), "response"))) ?? [];
    if (response === undefined) return { reason: `no response within ${timeoutMs / 1000}s`, isFinal: false };
    const { statusCode: status = 0 } = response;
    if (status >= 200 && status < 300) return undefined;
    return { reason: `HTTP status ${status}`, isFinal: [400, 413, 422].includes(status) };
  } catch (error) {
    return { reason: String(systemCodeOf(error) ?? "the request failed"), isFinal: false };
  }
}
