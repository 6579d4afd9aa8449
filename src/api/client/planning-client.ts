import type { Plan } from "../schema/index.ts";
import { type ApiRequest, errorOfAnswer } from "./connection.ts";
import { WeftClient } from "./weft-client.ts";

/**
 * A client that changes nothing: the daemon only plans its changes. Each method returns what the change would return,
 * and throws the error that the daemon would answer. GET requests are answered as by {@link WeftClient}.
 */
export class PlanningClient extends WeftClient {
  /** The effects of all planned changes, in their order. */
  readonly steps: Plan["Steps"] = [];

  protected override async *send(request: ApiRequest): AsyncGenerator<Uint8Array> {
    const { Method, Path, Body } = request;
    if (Method === "GET" || Path === "/v1/plan") return yield* super.send(request);
    const { Status, Response, Steps } = await this.plan({ Method, Path, Body });
    if (Status >= 400) throw errorOfAnswer(Status, JSON.stringify(Response));
    this.steps.push(...Steps);
    yield Buffer.from(JSON.stringify(Response));
  }
}
