/** The HTTP API client, as the CLI uses it. public.ts is the published subset. */

export { isWeftError, WeftError } from "../../core/index.ts";
export { containerLabel } from "../container-label.ts";
export type { ClientOptions } from "./base-client.ts";
export type { Channel } from "./channel.ts";
export { logBatchesOf, logLinesOf } from "./lines.ts";
export { PlanningClient } from "./planning-client.ts";
export { type Bytes, transfer } from "./transfer.ts";
export { WeftClient } from "./weft-client.ts";
