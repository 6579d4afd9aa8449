import assert from "node:assert/strict";
import { test } from "node:test";
import { SignalForwarder } from "../../../src/cli/foreground/signal-forwarder.ts";
import { ExitError } from "../../../src/cli/messages/failures.ts";

function withForwarder(work: (forwarder: SignalForwarder) => void): void {
  using forwarder = new SignalForwarder();
  work(forwarder);
}

test("cancels the start if a signal arrives before the container is running", () =>
  withForwarder((forwarder) => {
    process.emit("SIGTERM", "SIGTERM");
    process.emit("SIGHUP", "SIGHUP");
    assert.equal(forwarder.isCanceled, true);
    assert.throws(
      () => forwarder.forwardTo(() => assert.fail("no signal should be forwarded")),
      new ExitError(143),
    );
  }));

test("forwards signals to the container once it has started", () =>
  withForwarder((forwarder) => {
    const received: NodeJS.Signals[] = [];
    forwarder.forwardTo((signal) => received.push(signal));
    process.emit("SIGHUP", "SIGHUP");
    process.emit("SIGTERM", "SIGTERM");
    assert.deepEqual(received, ["SIGHUP", "SIGTERM"]);
    assert.equal(forwarder.isCanceled, false);
  }));

test("removes its signal handlers when closed", () => {
  const before = process.listenerCount("SIGTERM");
  withForwarder(() => assert.equal(process.listenerCount("SIGTERM"), before + 1));
  assert.equal(process.listenerCount("SIGTERM"), before);
});
