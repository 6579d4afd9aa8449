import { X509Certificate } from "node:crypto";
import type { PeerCertificate, TLSSocket } from "node:tls";
import { peerOf } from "../../../src/cluster/identity/index.ts";
import { NodeSession, type SessionParts, sessionParts } from "../../../src/cluster/manager/node-session.ts";
import type { ManagerServerOptions } from "../../../src/cluster/manager/serve-manager.ts";
import type { Clock } from "../../../src/core/index.ts";
import type { StoreReader } from "../../../src/store/index.ts";

/** Parsed certificates, keyed by PEM. Parsing takes longer than most requests. */
const read = new Map<string, PeerCertificate>();
/** One fake socket per certificate, so its signature is verified only once across all servers. */
const sockets = new Map<string | undefined, TLSSocket>();

/** An in-memory manager server that handles requests with the real `NodeSession`. */
export class MemoryServer {
  readonly #parts: SessionParts;
  /** The server certificate (PEM). */
  certificate: string;

  constructor({ manager, credentials, quorum }: ManagerServerOptions, clock: Clock) {
    const log = { warn: () => {} }; // the client logs the same error
    this.#parts = sessionParts(manager, clock, log, quorum ?? (() => new AbortController().signal));
    this.certificate = credentials.certificate;
  }

  /** The server certificate as presented to clients. */
  get identity(): PeerCertificate {
    return parse(this.certificate);
  }

  /** The cluster's CA certificates (PEM). */
  get ca(): string {
    return this.#parts.manager.authority.ca;
  }

  get records(): StoreReader {
    return this.#parts.manager.store;
  }

  /** Returns the session for a new connection. Joining nodes have no certificate. */
  accept(source: string, certificate: string | undefined): NodeSession {
    const fake = {
      getPeerX509Certificate: () =>
        certificate === undefined ? undefined : new X509Certificate(certificate),
    };
    const socket = sockets.get(certificate) ?? (fake as TLSSocket); // peerOf() calls no other methods
    sockets.set(certificate, socket);
    return new NodeSession(this.#parts, { source, peer: (ca) => peerOf(socket, ca, this.#parts.clock) });
  }
}

function parse(certificate: string): PeerCertificate {
  const parsed = read.get(certificate) ?? new X509Certificate(certificate).toLegacyObject();
  read.set(certificate, parsed);
  return parsed;
}
