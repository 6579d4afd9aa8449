import { X509Certificate } from "node:crypto";
import type { PeerCertificate, TLSSocket } from "node:tls";
import { peerOf } from "../../../src/cluster/identity/index.ts";
import { NodeSession, type SessionParts, sessionParts } from "../../../src/cluster/manager/node-session.ts";
import type { ManagerServerOptions } from "../../../src/cluster/manager/routes.ts";
import type { Clock } from "../../../src/core/index.ts";

/** A manager's server in memory. The real NodeSession answers. */
export class MemoryServer {
  readonly #parts: SessionParts;
  /** The certificates that were read, by their PEM. Reading one takes longer than most requests. */
  readonly #read = new Map<string, PeerCertificate>();
  /** One socket for each certificate, so that its signature is checked once. */
  readonly #sockets = new Map<string | undefined, TLSSocket>();
  /** The server's own certificate (PEM). */
  certificate: string;

  constructor({ manager, credentials, quorum }: ManagerServerOptions, clock: Clock) {
    const log = { warn: () => {} }; // the refused node logs the same error
    this.#parts = sessionParts(manager, clock, log, quorum ?? (() => new AbortController().signal));
    this.certificate = credentials.certificate;
  }

  /** The certificate as a node sees it. */
  get identity(): PeerCertificate {
    return this.#parse(this.certificate);
  }

  /** The certificates of the cluster's CAs (PEM). */
  get ca(): string {
    return this.#parts.manager.cluster.ca;
  }

  /** Returns the session of a new connection. A node that joins has no certificate. */
  accept(source: string, certificate: string | undefined): NodeSession {
    const fake = {
      authorized: certificate !== undefined,
      getPeerCertificate: () => (certificate === undefined ? {} : this.#parse(certificate)),
    };
    const socket = this.#sockets.get(certificate) ?? (fake as TLSSocket); // peerOf() reads nothing else of a socket
    this.#sockets.set(certificate, socket);
    return new NodeSession(this.#parts, { source, peer: (ca) => peerOf(socket, ca, this.#parts.clock) });
  }

  #parse(certificate: string): PeerCertificate {
    const parsed = this.#read.get(certificate) ?? new X509Certificate(certificate).toLegacyObject();
    this.#read.set(certificate, parsed);
    return parsed;
  }
}
