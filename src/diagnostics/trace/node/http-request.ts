import { request as httpRequest } from "node:http";
import { isIP, type Socket } from "node:net";
import { Duplex } from "node:stream";
import { connect as connectTls, type SecureContext } from "node:tls";
import type { TraceTimings } from "../../../api/index.ts";
import { maxMessageLength } from "../../../cluster/index.ts";
import { type Clock, within } from "../../../core/index.ts";
import type { HttpOutcome } from "../protocol/evidence.ts";
import type { ProbeSpec } from "../protocol/rpcs.ts";

/** Bounds the work that a server can cause. The rest of a longer response is skipped. */
const maxBody = { bytes: 8 * 1024 ** 2, chunks: 10_000 } as const;

interface RequestOptions {
  readonly port: number;
  readonly timeoutMs: number;
  /** Holds the trusted CA certificates. */
  readonly trust: SecureContext | undefined;
}

/** Sends a GET request on a connected socket, times each phase and discards the body. Destroys the socket. */
export async function timeRequest(
  socket: Socket,
  { host, Path, TLS, Insecure }: NonNullable<ProbeSpec["request"]>,
  { port, timeoutMs, trust }: RequestOptions,
  clock: Clock,
): Promise<HttpOutcome> {
  const timings: TraceTimings = {};
  const outcome: HttpOutcome = { timings, bodyBytes: 0 };
  let phase: "TLS" | "FirstByte" | "Body" = TLS ? "TLS" : "FirstByte";
  let since = clock.monotonic();
  const completePhase = () => {
    timings[phase] = clock.monotonic() - since;
    since = clock.monotonic();
    phase = phase === "TLS" ? "FirstByte" : "Body";
  };

  const servername = isIP(host) === 0 ? host : "";
  const stream = TLS
    ? connectTls({ socket, host, servername, secureContext: trust, rejectUnauthorized: !Insecure }).once(
        "secureConnect",
        completePhase,
      )
    : socket;
  let [chunks, lastChunkAt] = [0, -Infinity];
  const finished = new Promise<void>((resolve, reject) => {
    const headers = { "User-Agent": "weft-trace", Accept: "*/*" };
    httpRequest({
      createConnection: () => withoutHandle(stream).on("error", reject),
      host,
      port,
      defaultPort: TLS ? 443 : 80,
      path: Path,
      headers,
    })
      .on("error", reject)
      .on("information", () => ++chunks > 10 && reject(new Error("too many interim responses")))
      .on("response", (response) => {
        completePhase();
        outcome.status = response.statusCode;
        const { location, "set-cookie": cookies } = response.headers;
        if (location && !cookies) outcome.location = location.slice(0, maxMessageLength);
        if (response.headers["content-type"]?.startsWith("text/event-stream")) resolve(); // never ends
        response.on("error", reject).on("end", () => {
          outcome.isComplete = true;
          resolve();
        });
        response.on("data", ({ length }: Buffer) => {
          outcome.bodyBytes += length;
          lastChunkAt = clock.monotonic();
          if (outcome.bodyBytes >= maxBody.bytes || ++chunks >= maxBody.chunks) resolve();
        });
      })
      .end();
  });
  const ending = await within(
    clock,
    timeoutMs,
    finished.then(
      () => true as const,
      (error: NodeJS.ErrnoException) => ({
        error: errorText(error),
        isGarbled: error.code?.startsWith("HPE_"),
      }),
    ),
  );
  stream.destroy();
  // A body that made progress shortly before the timeout is slow or endless, rather than stuck.
  const isArriving = ending === undefined && clock.monotonic() - lastChunkAt < timeoutMs / 3;
  if (ending !== true && !isArriving) return { ...outcome, failure: { phase, ...ending } };
  completePhase();
  return outcome;
}

/** Node.js's HTTP client refuses a socket with unread bytes, such as a nearby server's handshake or greeting. */
function withoutHandle(socket: Socket): Duplex {
  // @ts-expect-error The declarations lack the documented form that takes a pair of Node.js streams.
  return Duplex.from({ readable: socket, writable: socket });
}

/** OpenSSL's verification errors for a chain that doesn't lead to a trusted CA. */
const untrustedCodes = /^(UNABLE_TO_(GET_ISSUER|VERIFY_LEAF)|SELF_SIGNED|DEPTH_ZERO_SELF_SIGNED)/;

/** OpenSSL's and the HTTP parser's errors have a `reason` that is more readable than their message. */
function errorText({
  code = "",
  reason,
  message,
}: NodeJS.ErrnoException & { readonly reason?: string }): string {
  if (code === "EPROTO" || code === "ERR_SSL_WRONG_VERSION_NUMBER")
    return `the server doesn't offer TLS for this name and port (${reason ?? message.split(":")[5]})`;
  if (untrustedCodes.test(code))
    return `the source's CA bundle doesn't include the server's issuer (${message})`;
  return (reason ?? message).trim().slice(0, maxMessageLength);
}
