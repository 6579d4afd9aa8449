import type { MountSubstitute, ServiceSpec } from "../../api/index.ts";
import type { ServiceRecord } from "../model/records.ts";
import type { Survey } from "../model/survey.ts";
import type { TaskIndex } from "../scheduler/task-index.ts";

/** What the storage rules need to know about a request. */
export interface StorageRequest extends Survey {
  /** Whether the user allowed replicas to start without their data. */
  readonly abandonsData?: boolean | undefined;
  /** For a deploy, the relative mounts that became uploads or volumes. */
  readonly substitutes?: readonly MountSubstitute[];
}

/** A service that a request has just written. */
export interface StorageChange extends StorageRequest {
  readonly service: ServiceRecord;
  /** The service before the request. For a one-off, the service that it is based on. */
  readonly previous: ServiceRecord | undefined;
  /** For a deploy, all services in the Compose file. */
  readonly file?: readonly ServiceSpec[];
  /** For a deploy, the stack's services that are no longer in the file. */
  readonly obsolete?: readonly ServiceRecord[];
  readonly index: TaskIndex;
  /** In Unix ms. */
  readonly now: number;
}
