import type { Plan } from "../schema/index.ts";
import { type ApiRequest, errorOfResponse } from "./connection.ts";
import { WeftClient } from "./weft-client.ts";

/**
 * A dry-run client: the daemon plans each change without applying it. Methods return or throw what the real
 * request would. GET requests behave as in {@link WeftClient}.
 */
export class PlanningClient extends WeftClient {
  /** The steps of all changes planned so far, in order. */
  readonly steps: Plan["Steps"] = [];

  protected override async *send(request: ApiRequest): AsyncGenerator<Uint8Array> {
    const { Method, Path, Body } = request;
    if (Method === "GET" || Path === "/v1/plan") return yield* super.send(request);
    const { Status, Response, Steps } = await this.plan({ Method, Path, Body });
    if (Status >= 400) throw errorOfResponse(Status, JSON.stringify(Response));
    this.steps.push(...Steps);
    yield Buffer.from(JSON.stringify(Response));
  }
}
