import { X509Certificate } from "node:crypto";
import type { PeerCertificate, TLSSocket } from "node:tls";
import { NodeSession, type SessionParts } from "../../../src/cluster/manager/node-session.ts";
import { RefusalLog } from "../../../src/cluster/manager/refusal-log.ts";
import type { ManagerServerOptions } from "../../../src/cluster/manager/routes.ts";
import type { Clock } from "../../../src/core/index.ts";

/** A manager's server in memory. The real NodeSession answers. It reads the nodes' certificates, but nobody checks who signed them. */
export class MemoryServer {
  readonly #parts: SessionParts;
  /** The certificates that were read, by their PEM. Reading one takes longer than most requests. */
  readonly #read = new Map<string, PeerCertificate>();
  /** The server's own certificate (PEM). */
  certificate: string;

  constructor({ manager, credentials, quorum }: ManagerServerOptions, clock: Clock) {
    const refusals = new RefusalLog({ warn: () => {} }, clock); // the refused node logs the same error
    this.#parts = { manager, clock, refusals, quorum: quorum ?? (() => new AbortController().signal) };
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
  accept(remoteAddress: string, certificate: string | undefined): NodeSession {
    const socket = {
      remoteAddress,
      authorized: certificate !== undefined,
      getPeerCertificate: () => (certificate === undefined ? {} : this.#parse(certificate)),
    };
    return new NodeSession(this.#parts, socket as TLSSocket); // a session reads nothing else of its socket
  }

  #parse(certificate: string): PeerCertificate {
    const parsed = this.#read.get(certificate) ?? new X509Certificate(certificate).toLegacyObject();
    this.#read.set(certificate, parsed);
    return parsed;
  }
}
