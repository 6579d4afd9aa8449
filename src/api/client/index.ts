export { isWeftError, WeftError } from "../../core/index.ts";
export { containerLabel } from "../container-label.ts";
export { PlanningClient } from "./planning-client.ts";
export {
  type ClientEventQuery,
  type ClientLogQuery,
  type ClientOptions,
  type StopOptions,
  WeftClient,
} from "./weft-client.ts";
