import { X509Certificate } from "node:crypto";
import type { PeerCertificate, TLSSocket } from "node:tls";
import { peerOf } from "../../../src/cluster/identity/index.ts";
import { NodeSession, type SessionParts, sessionParts } from "../../../src/cluster/manager/node-session.ts";
import type { ManagerServerOptions } from "../../../src/cluster/manager/serve-manager.ts";
import type { Clock } from "../../../src/core/index.ts";
import type { StoreReader } from "../../../src/store/index.ts";

/** The certificates that were read, by their PEM. Reading one takes longer than most requests. */
const read = new Map<string, PeerCertificate>();
/** One socket for each certificate, so that all servers together check its signature once. */
const sockets = new Map<string | undefined, TLSSocket>();

/** A manager's server in memory. The real NodeSession answers. */
export class MemoryServer {
  readonly #parts: SessionParts;
  /** The server's own certificate (PEM). */
  certificate: string;

  constructor({ manager, credentials, quorum }: ManagerServerOptions, clock: Clock) {
    const log = { warn: () => {} }; // the refused node logs the same error
    this.#parts = sessionParts(manager, clock, log, quorum ?? (() => new AbortController().signal));
    this.certificate = credentials.certificate;
  }

  /** The certificate as a node sees it. */
  get identity(): PeerCertificate {
    return parse(this.certificate);
  }

  /** The certificates of the cluster's CAs (PEM). */
  get ca(): string {
    return this.#parts.manager.authority.ca;
  }

  /** The manager's records. */
  get records(): StoreReader {
    return this.#parts.manager.store;
  }

  /** Returns the session of a new connection. A node that joins has no certificate. */
  accept(source: string, certificate: string | undefined): NodeSession {
    const fake = {
      getPeerX509Certificate: () =>
        certificate === undefined ? undefined : new X509Certificate(certificate),
    };
    const socket = sockets.get(certificate) ?? (fake as TLSSocket); // peerOf() reads nothing else of a socket
    sockets.set(certificate, socket);
    return new NodeSession(this.#parts, { source, peer: (ca) => peerOf(socket, ca, this.#parts.clock) });
  }
}

function parse(certificate: string): PeerCertificate {
  const parsed = read.get(certificate) ?? new X509Certificate(certificate).toLegacyObject();
  read.set(certificate, parsed);
  return parsed;
}
