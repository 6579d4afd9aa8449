import { X509Certificate } from "node:crypto";
import type { Duplex } from "node:stream";
import type { NodeCredentials } from "../../../src/cluster/certificates/index.ts";
import {
  createSessionDeps,
  NodeSession,
  type SessionDeps,
} from "../../../src/cluster/manager/node-session.ts";
import type { ManagerServerOptions } from "../../../src/cluster/manager/serve-manager.ts";
import type { DialOptions } from "../../../src/cluster/rpc/dial.ts";
import { isId } from "../../../src/core/index.ts";
import type { StoreReader } from "../../../src/core/store/index.ts";
import type { DaemonLife } from "./daemon-life.ts";
import type { RpcExchange } from "./memory-cluster.ts";

/** Parsed certificates, keyed by PEM. Parsing takes longer than most requests. */
const cache = new Map<string, X509Certificate>();

/** An in-memory manager server. It skips TLS, and serves connections with the real `NodeSession`. */
export class MemoryServer {
  readonly life: DaemonLife;
  readonly #deps: SessionDeps;
  credentials: NodeCredentials;

  constructor(options: ManagerServerOptions, life: DaemonLife) {
    const log = { ...options.log, warn: () => {} }; // the client logs the same rejection
    this.#deps = createSessionDeps({ ...options, log });
    this.life = life;
    this.credentials = options.credentials;
  }

  /** The certificate chain presented to clients. */
  get certificate(): X509Certificate {
    const { certificate, ca } = this.credentials;
    return Object.defineProperty(parse(certificate), "issuerCertificate", {
      value: parse(ca),
      configurable: true,
    });
  }

  get records(): StoreReader {
    return this.#deps.manager.store;
  }

  acceptsPsk({ identity, psk }: DialOptions): boolean {
    return psk === this.#deps.manager.authority.psk(isId(identity) ? identity : undefined);
  }

  /** Serves a connection, and passes each result and record update to `observe`. */
  accept(
    socket: Duplex,
    source: string,
    { identity, credentials, protocol }: DialOptions & { readonly protocol?: number },
    observe: (exchange: Omit<RpcExchange, "caller" | "manager">) => void,
  ): void {
    const node = isId(identity) ? identity : undefined;
    const certificate = credentials && parse(credentials.certificate);
    const session = new NodeSession(this.#deps, socket, { source, node, certificate });
    const handle = session.handle.bind(session);
    session.handle = async (request, bytes) => {
      const { name: operation, body } = request;
      if (protocol !== undefined && operation === "heartbeat") body.Protocol = protocol;
      const reply = await handle({ ...request, protocol: protocol ?? request.protocol }, bytes);
      if (reply.kind === "result") {
        observe({ operation, body, response: reply.value });
        return reply;
      }
      const serve = (stream: Duplex) => {
        const write = stream.write.bind(stream);
        stream.write = (line: string) => {
          observe({ operation, response: JSON.parse(line) });
          return write(line);
        };
        reply.serve(stream);
      };
      return { kind: "stream", serve };
    };
  }
}

function parse(certificate: string): X509Certificate {
  const parsed = cache.get(certificate) ?? new X509Certificate(certificate);
  cache.set(certificate, parsed);
  return parsed;
}
