// The HTTP API: schemas, routes, server and client.
// Start with http/routes/index.ts.
// May import: network/policy-rules, network/ports, core.

export { filteredTls, keyOfP256 } from "./certificate-filter.ts";
export { channelOptions, channelPaths, widenWindow } from "./channel-protocol.ts";
export { connectTls } from "./client/connect-tls.ts";
export { ApiConnection, type ApiRequest } from "./client/connection.ts";
export { linesOf, logLinesOf } from "./client/lines.ts";
export { containerLabel } from "./container-label.ts";
export type {
  CaptureQuery,
  ChannelOperations,
  ClusterOperations,
  ContainerOperations,
  EngineOperations,
  EventQuery,
  ExplainOperations,
  FlowQuery,
  HostOperations,
  HostService,
  ImageOperations,
  LogQuery,
  NetworkOperations,
  PolicyOperations,
  SecretOperations,
  ServiceOperations,
  UpgradeHandler,
  VolumeOperations,
} from "./host-service.ts";
export { Application } from "./http/app.ts";
export type {
  HttpLog,
  HttpOptions,
} from "./http/http-options.ts";
export { errorBody, statusOf } from "./http/responses.ts";
export type { AnyRoute, RequestHead } from "./http/route.ts";
export { hostApplication, openApi } from "./http/routes/index.ts";
export { type HttpServer, serveHttp, serveTls, type TlsServer } from "./http/serve-http.ts";
export { claimSocketPath, listening, listenOnPath } from "./http/socket-file.ts";
export {
  enumFilter,
  type FilterKeys,
  filterBy,
  hasLabel,
  identityKeys,
  parseEnum,
  parseFlag,
  parsePorts,
} from "./listing-filters.ts";
export type { NewEvent } from "./new-event.ts";
export * from "./schema/index.ts";
export { defineFindings, findingOf, listenAdvice, nodeFinding, serviceFindings } from "./status/index.ts";
