import { once } from "node:events";
import type { ClientHttp2Session, ClientHttp2Stream, IncomingHttpHeaders } from "node:http2";
import type { Duplex, Readable } from "node:stream";
import { isWeftError, messageOf, shellQuote, WeftError } from "../../core/index.ts";
import {
  adviceHeader,
  connectionOver,
  errnoHeader,
  fileRoute,
  greeting,
  isDenied,
  loadHttp2,
  pathHeader,
  sessionOptions,
  sessionWindowBytes,
  socketRoute,
} from "./protocol.ts";
import { destinationOf, type SshAddress, sshAddressText } from "./ssh-address.ts";
import { connectionFailure } from "./ssh-failure.ts";
import type { SshProcess } from "./ssh-process.ts";

/** Returns the remote shell command that serves an {@link SshConnection}. */
export function connectCommand({ socket, usesSudo }: SshAddress): string {
  return `${usesSudo ? "sudo -n " : ""}weft __connect${socket === undefined ? "" : ` ${shellQuote(socket)}`}`;
}

/** Multiplexes connections to a remote daemon over a single SSH session. */
export class SshConnection {
  readonly #ssh: SshProcess;
  #session: Promise<ClientHttp2Session> | undefined;
  /** The error that ended the session. */
  #failure: WeftError | undefined;

  /** `ssh` must be running {@link connectCommand}. The caller is responsible for closing it. */
  constructor(ssh: SshProcess) {
    this.#ssh = ssh;
  }

  /** Waits for the login, which the first request otherwise does. Throws SSH_FAILED. */
  open(): Promise<ClientHttp2Session> {
    this.#session ??= this.#open();
    return this.#session;
  }

  /**
   * Connects to the daemon without waiting for it to accept, which would cost every request a round trip. Throws
   * SSH_FAILED. The stream fails with SSH_FAILED, DAEMON_UNREACHABLE or DAEMON_FORBIDDEN.
   */
  async connect(): Promise<Duplex> {
    const stream = await this.#request(socketRoute);
    stream.once("response", ({ [errnoHeader]: errno, [adviceHeader]: advice }) => {
      if (errno === undefined) return;
      if (isDenied(errno)) this.#ssh.forgetLogin();
      stream.destroy(daemonFailure(this.#ssh.address, String(errno), String(advice)));
    });
    // Disable writev: Node has sent freed memory when one call mixed strings and buffers, as node:http does.
    return Object.assign(stream, { _writev: null });
  }

  /**
   * Uploads `content` and returns its remote path, which is valid until the SSH session ends. Throws
   * SSH_FAILED or a read error from `content`.
   */
  async upload(content: Readable): Promise<string> {
    const stream = await this.#request(fileRoute);
    try {
      const { [pathHeader]: path, [errnoHeader]: errno } = await new Promise<IncomingHttpHeaders>(
        (resolve, reject) => {
          content.on("error", reject).pipe(stream);
          this.#responseTo(stream).then(resolve, reject);
        },
      );
      if (typeof path === "string") return path;
      const reason = errno === "ENOSPC" ? "the disk is full" : errno;
      throw new WeftError(
        "SSH_FAILED",
        `cannot copy the file to /tmp on ${this.#ssh.address.host}: ${reason}`,
      );
    } finally {
      content.destroy();
      stream.destroy();
    }
  }

  async #request(route: string): Promise<ClientHttp2Stream> {
    const session = await this.open();
    if (this.#failure !== undefined) throw this.#failure;
    // The caller may not have an error listener attached. It will see a destroyed stream instead.
    return session.request({ ":method": "POST", ":path": route }).on("error", () => {});
  }

  async #responseTo(stream: ClientHttp2Stream): Promise<IncomingHttpHeaders> {
    try {
      const [headers] = await once(stream, "response");
      return headers;
    } catch (error) {
      throw this.#failure ?? this.#protocolError(error);
    }
  }

  async #open(): Promise<ClientHttp2Session> {
    const ssh = this.#ssh;
    const http2 = loadHttp2(); // overlaps with login
    await ssh.login(greeting);
    const session = http2.connect("http://weft", {
      ...sessionOptions,
      createConnection: () => connectionOver(ssh.output, ssh.input),
    });
    session.on("connect", () => session.setLocalWindowSize(sessionWindowBytes));
    session.on("error", (error) => {
      this.#failure ??= this.#protocolError(error);
    });
    void ssh.ended.then((end) => {
      const { code, message } = connectionFailure(ssh.address, end);
      this.#failure ??= new WeftError(code, `${message}. The request may or may not have completed`);
      session.destroy(this.#failure);
    });
    // The helper sends its settings unasked, so waiting for them detects stray output without a round trip.
    await once(session, "remoteSettings").catch((error: unknown) => {
      throw this.#protocolError(error);
    });
    return session;
  }

  #protocolError(cause: unknown): WeftError {
    if (isWeftError(cause)) return cause;
    const message = `invalid data received from ${this.#ssh.address.host} (${messageOf(cause)}). The remote shell profile may be writing output to the SSH session`;
    return new WeftError("SSH_FAILED", message, { cause });
  }
}

function daemonFailure(address: SshAddress, errno: string, advice: string): WeftError {
  const daemon = `the daemon at ${sshAddressText(address)}`;
  if (isDenied(errno))
    return new WeftError(
      "DAEMON_FORBIDDEN",
      `${destinationOf(address)} does not have permission to access the daemon socket on ${address.host}. ${advice}. With passwordless sudo, you can instead connect to '${sshAddressText({ ...address, usesSudo: true })}'`,
    );
  return new WeftError(
    "DAEMON_UNREACHABLE",
    errno === "EAGAIN"
      ? `${daemon} has too many connections. Try again later`
      : `cannot reach ${daemon}. Is it running? On that host, ${advice}`,
  );
}
