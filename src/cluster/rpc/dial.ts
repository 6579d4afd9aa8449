import type { X509Certificate } from "node:crypto";
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { isIP, Socket } from "node:net";
import type { Duplex } from "node:stream";
import { connect, createSecureContext, type SecureContext } from "node:tls";
import {
  type IpAddress,
  isIpv4,
  messageOf,
  parseAddress,
  unlessAborted,
  WeftError,
} from "../../core/index.ts";
import { socketAddress, sys, tcpInfoOf } from "../../linux/kernel/index.ts";
import { innerTls, type NodeCredentials, outerTls } from "../certificates/index.ts";
import { handshakeTimeoutMs } from "../protocol.ts";
import type { ManagerAddress } from "../records/member-record.ts";

export interface DialOptions extends ManagerAddress {
  /** The identity and key for the outer TLS layer; see certificates/tls.ts. */
  readonly identity: string;
  readonly psk: string;
  /** Omitted when joining. */
  readonly credentials?: NodeCredentials;
  /**
   * The connection fails when data goes unacknowledged for this many ms. A busy manager's kernel still
   * acknowledges, so this detects a dead host or a partition but never mere slowness.
   */
  readonly ackTimeoutMs: number;
  /** Enables TCP keep-alive after this many idle ms. */
  readonly keepAliveMs?: number;
  /**
   * Called before the handshakes. `isSilent` reports whether TCP has had a retransmission timeout since the
   * host last acknowledged data. That takes about 0.4 s on a LAN, more on a slow path, and 1 s while connecting.
   */
  readonly onOpen?: (isSilent: () => boolean) => void;
}

/** An encrypted connection, and the server's certificate, which the caller must verify. */
export interface Dialed {
  readonly socket: Duplex;
  readonly certificate: X509Certificate | undefined;
}

/** Caches secure contexts, as creating one costs more than a handshake. */
const contexts = new WeakMap<NodeCredentials, SecureContext>();
let outerContext: SecureContext | undefined;

/** Connects to a manager. Throws MANAGER_UNREACHABLE, or CERTIFICATE_REJECTED if TLS fails. */
export async function dialManager(options: DialOptions): Promise<Dialed> {
  const { host, port } = options;
  try {
    if (isIP(host) !== 0) return await dial(parseAddress(host), options);
    const errors: unknown[] = [];
    for (const { address } of await lookup(host, { all: true })) {
      const dialed = await dial(parseAddress(address), options).catch((error) => void errors.push(error));
      if (dialed !== undefined) return dialed;
    }
    throw errors.find(isTlsError) ?? errors[0];
  } catch (cause) {
    const init = { cause, details: { host, port } };
    if (isTlsError(cause)) throw wrongCluster(options, cause);
    const message = `cannot reach a manager at ${host}, port ${port}: ${messageOf(cause)}. Check that it is running and that no firewall blocks ${port}/tcp`;
    throw new WeftError("MANAGER_UNREACHABLE", message, init);
  }
}

/** Returns the error for a server that does not belong to the caller's cluster. */
export function wrongCluster({ host, port, credentials }: DialOptions, cause?: unknown): WeftError {
  const cluster = credentials
    ? "this cluster"
    : "the cluster that issued this join token. Check the address and token";
  const message = `the server at ${host}, port ${port}, is not a manager of ${cluster}`;
  return new WeftError("CERTIFICATE_REJECTED", message, { cause });
}

async function dial(address: IpAddress, options: DialOptions): Promise<Dialed> {
  const { identity, psk, credentials } = options;
  const secureContext =
    (credentials && contexts.get(credentials)) ?? createSecureContext(innerTls(credentials));
  if (credentials !== undefined) contexts.set(credentials, secureContext);
  outerContext ??= createSecureContext(outerTls);
  const tcp = openTcp(address, options);
  const failed = new AbortController();
  using timer = setTimeout(() => failed.abort(new Error("TLS handshake timed out")), handshakeTimeoutMs);
  timer.unref();
  const layers: Socket[] = [];
  const watch = (layer: Socket) => {
    layers.push(layer);
    layer.on("error", (error) => failed.abort(error));
    layer.on("close", () => failed.abort(new Error("connection closed")));
  };
  try {
    watch(tcp);
    await unlessAborted(failed.signal, connected(tcp));
    const outer = connect({
      socket: tcp,
      secureContext: outerContext,
      pskCallback: () => ({ identity, psk: Buffer.from(psk) }),
      checkServerIdentity: () => undefined, // the PSK authenticates the server
    });
    watch(outer);
    await once(outer, "secureConnect", { signal: failed.signal });
    const socket = connect({ socket: outer, secureContext, rejectUnauthorized: false });
    watch(socket);
    await once(socket, "secureConnect", { signal: failed.signal });
    return { socket, certificate: socket.getPeerX509Certificate() };
  } catch (error) {
    // A nested TLS socket never finishes closing if the layer below it closes first.
    for (const layer of layers.toReversed()) layer.destroy();
    throw failed.signal.reason ?? error;
  }
}

/** Starts connecting. Node has no API for TCP_USER_TIMEOUT, so this creates the socket itself. */
function openTcp(address: IpAddress, { port, ackTimeoutMs, keepAliveMs, onOpen }: DialOptions): Socket {
  const fd = sys.socket(isIpv4(address) ? sys.AF_INET : sys.AF_INET6, sys.SOCK_STREAM | sys.SOCK_NONBLOCK, 0);
  try {
    sys.setsockopt(fd, sys.IPPROTO_TCP, sys.TCP_USER_TIMEOUT, Math.ceil(ackTimeoutMs));
    sys.connectNow(fd, socketAddress(address, port), address);
  } catch (error) {
    sys.close(fd);
    throw error;
  }
  const socket = new Socket({ fd }).setNoDelay().setKeepAlive(keepAliveMs !== undefined, keepAliveMs);
  onOpen?.(() => !socket.destroyed && tcpInfoOf(fd).timeouts > 0);
  return socket.unref(); // an idle connection must not keep the process alive, but a pending call's timer does
}

/** Waits for the TCP handshake with an empty write. The TLS layer would hide errors such as ECONNREFUSED. */
function connected(tcp: Socket): Promise<void> {
  return new Promise((resolve, reject) => tcp.write("", (error) => (error ? reject(error) : resolve())));
}

function isTlsError(error: unknown): boolean {
  return error instanceof Error && "code" in error && String(error.code).startsWith("ERR_SSL_");
}
