// The HTTP API: schemas, routes, server and client.
// Start with http/routes/index.ts.
// May import: network/policy-rules, network/ports, core.

export { type BundleSources, bundleParts } from "./bundle-sections.ts";
export { channelOptions, channelPaths, widenWindow } from "./channel-protocol.ts";

export { errorOfResponse } from "./client/connection.ts";
export { type LogLine as LogPiece, lineBatchesOf, linesOf, logBatchesOf } from "./client/lines.ts";
export { type Bytes, serveTransfer, transfer } from "./client/transfer.ts";
export { containerLabel } from "./container-label.ts";
export { parseSchedule, type Timetable } from "./cron.ts";
export type {
  CaptureQuery,
  ChangeOptions,
  ChannelOperations,
  ClusterOperations,
  ContainerOperations,
  DataOptions,
  DiskOperations,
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
  RestartOptions,
  SecretOperations,
  ServiceOperations,
  ShippingOperations,
  UpgradeHandler,
  VolumeDataOperations,
  VolumeOperations,
  WebhookOperations,
} from "./host-service.ts";
export type { HttpOptions } from "./http/http-options.ts";
export { check } from "./http/request-validation.ts";
export { errorBody, statusOf } from "./http/responses.ts";
export { hostApplication, openApi } from "./http/routes/index.ts";
export { type HttpServer, serveHttp } from "./http/serve-http.ts";
export { claimSocketPath, isSocketAlive, listenOnPath } from "./http/socket-file.ts";
export {
  type LayerSource,
  receiveImage,
  type ShippedImage,
  sendImage,
  shippedImageOf,
} from "./image-transfer.ts";
export { compressLayer, decompressLayer, layerFormatOf, readLayerFile } from "./layer-compression.ts";
export {
  enumFilter,
  type FilterKeys,
  filterBy,
  flagFilter,
  hasLabel,
  identityKeys,
  parseEnum,
  parsePorts,
} from "./listing-filters.ts";
export type { NewEvent } from "./new-event.ts";
export { type Checks, programFindings, runChecks } from "./preflight.ts";
export * from "./schema/index.ts";
export {
  defaultStopTimeout,
  defineFindings,
  deployFindings,
  findingOf,
  findingText,
  isGlobal,
  isJob,
  isShared,
  killsText,
  listenAdvice,
  mergeFindings,
  percentUsed,
  type RolloutState,
  rolloutState,
  runFinding,
  runText,
  scarceResource,
  scheduleFindings,
  serviceModes,
  shortTaskName,
  since,
  unresolvedRun,
  whyUnreachable,
  worstFirst,
} from "./status/index.ts";
