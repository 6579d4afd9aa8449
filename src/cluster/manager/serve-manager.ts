import type { TLSSocket } from "node:tls";
import { type AnyRoute, Application, type HttpLog, serveTls, type TlsServer } from "../../api/index.ts";
import { type Clock, compact, isWeftError, parseAddress, systemClock } from "../../core/index.ts";
import { handshakeLimits, type NodeCredentials, peerOf, serverTls } from "../certificates/index.ts";
import type { ClusterFeature } from "../feature.ts";
import { holderAt, homesOf } from "../membership/node-keys.ts";
import {
  digestLength,
  maxKnown,
  idleTimeoutMs as protocolSilenceMs,
  RecordChanges,
  RecordsRequest,
} from "../protocol.ts";
import type { ManagerRoute } from "../rpc/manager-route.ts";
import { heavyTokens } from "../rpc/quota.ts";
import { dialBackPath, managerRoutes, recordsPath } from "../rpc/routes.ts";
import { ConnectionLimits, sourceOf } from "./connection-limits.ts";
import { listenForNodes } from "./listener.ts";
import type { Manager } from "./manager.ts";
import { createSessionDeps, NodeSession } from "./node-session.ts";
import type { WarningLog } from "./rejection-log.ts";

/** Returns the manager's built-in routes plus those added by features. */
export function serverRoutes(features: readonly ClusterFeature[]): readonly AnyRoute<NodeSession>[] {
  const featureRoutes = features
    .flatMap(({ routes = [] }) => routes)
    .map(
      (route): ManagerRoute<NodeSession> => ({
        ...route,
        run: (session, body, reference) =>
          session.forFeature((request) => route.run(request, body, reference)),
      }),
    );
  const builtin: readonly ManagerRoute<NodeSession>[] = Object.values(managerRoutes);
  return [...[...builtin, ...featureRoutes].map(httpRoute), recordsRoute, dialBackRoute];
}

function httpRoute({
  method,
  path,
  body,
  bodyBytes,
  response,
  authorize,
  run,
}: ManagerRoute<NodeSession>): AnyRoute<NodeSession> {
  return {
    method,
    path,
    operation: `${method} ${path}`,
    summary: "",
    ...compact({ body, bodyBytes }),
    response: response === undefined ? { kind: "nothing" } : { kind: "json", status: 200, schema: response },
    admit: authorize ?? ((session, head) => session.admitNode(head)),
    run: (session, input) => run(session, input.body, input.reference),
  };
}

const recordsRoute: AnyRoute<NodeSession> = {
  method: "POST",
  path: recordsPath,
  body: RecordsRequest,
  bodyBytes: maxKnown * digestLength + 100,
  operation: `POST ${recordsPath}`,
  summary: "Returns the node's records, then streams changes.",
  admit: (session, head) => session.admitNode(head, { tokens: heavyTokens }),
  response: { kind: "lines", item: RecordChanges },
  run: (session, { signal, body }) => session.records(signal, RecordsRequest.parse(body).Known),
};

const dialBackRoute: AnyRoute<NodeSession> = {
  method: "POST",
  path: dialBackPath,
  operation: `POST ${dialBackPath}`,
  summary: "Accepts a dial-back connection that this manager requested from the node.",
  admit: (session, head) => session.admitNode(head),
  response: { kind: "upgrade" },
  run: (session, { reference }) => session.dialBack(reference),
};

/** Server-wide limits. See ConnectionLimits for per-client limits. */
const limits = {
  bodyBytes: 131_072,
  idleMs: 60_000, // avoids reconnects between heartbeats; a TLS handshake costs 30 times as much
  connections: 140_000, // each node keeps two open
};

export interface ManagerServerOptions {
  readonly manager: Manager;
  /** The manager's own certificate and key. */
  readonly credentials: NodeCredentials;
  readonly host: string;
  /** The TCP port; 0 for any free port. */
  readonly port: number;
  readonly log: HttpLog & WarningLog;
  readonly clock?: Clock;
  /** Returns a signal that aborts when the manager loses quorum. By default it never aborts. */
  readonly quorum?: () => AbortSignal;
  /** Timeout for unresponsive connections. Defaults to the protocol's value. */
  readonly silenceMs?: number;
}

/**
 * Serves the manager API over mutual TLS. After a certificate renewal, pass the new {@link serverTls} options
 * to setTls(). Throws INVALID_ADDRESS or any error from listenForNodes().
 */
export function serveManager(options: ManagerServerOptions): Promise<TlsServer> {
  const {
    manager,
    credentials,
    host,
    port,
    log,
    clock = systemClock,
    quorum = () => new AbortController().signal,
  } = options;
  const silenceMs = options.silenceMs ?? protocolSilenceMs;
  const deps = createSessionDeps(manager, clock, log, quorum);
  const connections = new ConnectionLimits(clock, () =>
    manager.nodes().flatMap(({ id, address, vtep }) => {
      const homes = homesOf(manager.store, id);
      const addresses = [address, vtep, manager.sources.get(id) ?? address, ...homes];
      return addresses.map((one) => ({ address: one, holder: holderAt(id, one, homes) }));
    }),
  );
  return serveTls({
    application: new Application(serverRoutes(manager.features)),
    sessionOf: (connection) =>
      new NodeSession(deps, {
        source: sourceOf(connection),
        peer: (ca) => peerOf(connection as TLSSocket, ca, clock), // always TLS here
        onAdmitted: (holder) => connections.admit(connection, holder),
      }),
    listen: (server) => listenForNodes(server, parseAddress(host), port, silenceMs),
    accepts: (connection) => connections.accepts(connection),
    tls: serverTls(credentials),
    handshake: handshakeLimits,
    log: {
      debug: (fields, message) => log.debug(fields, message),
      // Skip quota and quorum errors, which would flood the log.
      error: (fields, message) => {
        if (!isWeftError(fields.err) || fields.err.kind !== "Unavailable") log.error(fields, message);
      },
    },
    limits: { ...limits, heartbeatMs: silenceMs / 3 },
  });
}
