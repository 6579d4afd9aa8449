import assert from "node:assert/strict";
import { test } from "node:test";
import { callDaemon } from "../../../../src/cli/ui/watch/call-daemon.ts";
import { type AllOperations, collectAll } from "../../../api/fake-service.ts";
import { openStream } from "../sample-cluster.ts";
import { withDeps } from "../test-deps.ts";

for (const cause of ["signal", "timeout"])
  test(`cancels the daemon request when its ${cause} fires`, () => {
    let request: AbortSignal | undefined;
    const flows: AllOperations["flows"] = ({ signal }) => {
      request = signal;
      return openStream([], signal);
    };
    return withDeps({ flows }, async (deps) => {
      const done = new AbortController();
      const failed = assert.rejects(
        callDaemon(deps, { timeoutMs: 9000, signal: done.signal }, (client) => collectAll(client.flows())),
      );
      await deps.clock.until("the request arrives", () => request !== undefined);
      if (cause === "signal") done.abort();
      await deps.clock.until(
        "the request is aborted",
        () => request?.aborted === true,
        cause === "signal" ? 0 : 9000,
      );
      await failed;
    });
  });
