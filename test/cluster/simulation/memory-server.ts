import { X509Certificate } from "node:crypto";
import type { PeerCertificate, TLSSocket } from "node:tls";
import { peerOf } from "../../../src/cluster/certificates/index.ts";
import {
  createSessionDeps,
  NodeSession,
  type SessionDeps,
} from "../../../src/cluster/manager/node-session.ts";
import type { ManagerServerOptions } from "../../../src/cluster/manager/serve-manager.ts";
import type { Clock } from "../../../src/core/index.ts";
import type { StoreReader } from "../../../src/core/store/index.ts";

/** Parsed certificates, keyed by PEM. Parsing takes longer than most requests. */
const cache = new Map<string, PeerCertificate>();
/** One fake socket per certificate. Servers share them, so each certificate is verified only once. */
const sockets = new Map<string | undefined, TLSSocket>();

/** An in-memory manager server that handles requests with the real `NodeSession`. */
export class MemoryServer {
  readonly #deps: SessionDeps;
  /** The server certificate (PEM). */
  certificate: string;

  constructor({ manager, credentials, quorum }: ManagerServerOptions, clock: Clock) {
    const log = { warn: () => {} }; // the client logs the same error
    this.#deps = createSessionDeps(manager, clock, log, quorum ?? (() => new AbortController().signal));
    this.certificate = credentials.certificate;
  }

  /** The server certificate as presented to clients. */
  get identity(): PeerCertificate {
    return parse(this.certificate);
  }

  /** The cluster's CA certificates (PEM). */
  get ca(): string {
    return this.#deps.manager.authority.ca;
  }

  get records(): StoreReader {
    return this.#deps.manager.store;
  }

  /** Returns the session for a new connection. Joining nodes have no certificate. */
  accept(source: string, certificate: string | undefined): NodeSession {
    const fake = {
      getPeerX509Certificate: () =>
        certificate === undefined ? undefined : new X509Certificate(certificate),
    };
    const socket = sockets.get(certificate) ?? (fake as TLSSocket); // peerOf() calls no other methods
    sockets.set(certificate, socket);
    return new NodeSession(this.#deps, { source, peer: (ca) => peerOf(socket, ca, this.#deps.clock) });
  }
}

function parse(certificate: string): PeerCertificate {
  const parsed = cache.get(certificate) ?? new X509Certificate(certificate).toLegacyObject();
  cache.set(certificate, parsed);
  return parsed;
}
