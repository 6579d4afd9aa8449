import assert from "node:assert/strict";
import { test } from "node:test";
import { askDaemon } from "../../../src/ui/watch/ask-daemon.ts";
import { type AllOperations, everythingOf } from "../../api/fake-service.ts";
import { openStream } from "../sample-cluster.ts";
import { withParts } from "../test-parts.ts";

for (const cause of ["signal", "timeout"])
  test(`cancels the daemon request when its ${cause} fires`, () => {
    let request: AbortSignal | undefined;
    const flows: AllOperations["flows"] = ({ signal }) => {
      request = signal;
      return openStream([], signal);
    };
    return withParts({ flows }, async (parts) => {
      const done = new AbortController();
      const failed = assert.rejects(
        askDaemon(parts, { withinMs: 9000, signal: done.signal }, (client) => everythingOf(client.flows())),
      );
      await parts.clock.until("the request arrives", () => request !== undefined);
      if (cause === "signal") done.abort();
      await parts.clock.until(
        "the request is aborted",
        () => request?.aborted === true,
        cause === "signal" ? 0 : 9000,
      );
      await failed;
    });
  });
