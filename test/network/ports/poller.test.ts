import assert from "node:assert/strict";
import { existsSync, writeSync } from "node:fs";
import { test } from "node:test";
import * as sys from "../../../src/linux/kernel/syscalls.ts";
import { DescriptorLedger, newLedgerMemory } from "../../../src/network/ports/descriptor-ledger.ts";
import { Poller } from "../../../src/network/ports/poller.ts";

/** Returns an eventfd that is ready for reading. */
function readable(): number {
  const fd = sys.eventfd();
  writeSync(fd, Buffer.from(BigUint64Array.of(1n).buffer));
  return fd;
}

test("wait() reports only the events that each descriptor is registered for", () => {
  const poller = new Poller();
  const [full, empty] = [readable(), sys.eventfd()];
  const calls: string[] = [];
  poller.add(full, sys.EPOLLIN, (events) => calls.push(`full ${events}`));
  poller.add(empty, sys.EPOLLIN, (events) => calls.push(`empty ${events}`));
  assert.equal(poller.wait(0), 1);
  poller.change(full, 0);
  assert.equal(poller.wait(0), 0);
  poller.change(empty, sys.EPOLLOUT);
  assert.equal(poller.wait(0), 1);
  poller.remove(empty);
  poller.remove(empty);
  poller.change(empty, sys.EPOLLOUT);
  assert.equal(poller.wait(0), 0);
  assert.deepEqual(calls, [`full ${sys.EPOLLIN}`, `empty ${sys.EPOLLOUT}`]);
  for (const fd of [full, empty, poller.fd]) sys.close(fd);
});

test("does not deliver stale events to a reused descriptor number", () => {
  const poller = new Poller();
  const fds = [readable(), readable()];
  const calls: string[] = [];
  for (const fd of fds) {
    // The first callback closes the other descriptor, and its number is reused immediately.
    poller.add(fd, sys.EPOLLIN, () => {
      calls.push("first");
      poller.remove(fd);
      const other = fds.find((one) => one !== fd) ?? -1;
      poller.forget(other);
      sys.close(other);
      assert.equal(readable(), other);
      poller.add(other, sys.EPOLLIN, () => calls.push("heir"));
    });
  }
  assert.equal(poller.wait(0), 2);
  assert.deepEqual(calls, ["first"]);
  assert.equal(poller.wait(0), 1);
  assert.deepEqual(calls, ["first", "heir"]);
  for (const fd of [...fds, poller.fd]) sys.close(fd);
});

test("file descriptors tracked in shared memory can be closed on behalf of a crashed worker", () => {
  const memory = newLedgerMemory();
  const ledger = new DescriptorLedger(memory);
  const isOpen = (fd: number) => existsSync(`/proc/self/fd/${fd}`);
  // Enough descriptors to span several bitmap words, including a word's highest bit.
  const fds = Array.from({ length: 70 }, () => ledger.own(sys.eventfd()));
  const [first = -1, ...rest] = fds;
  ledger.close(first);
  const reused = sys.eventfd();
  assert.equal(reused, first, "the descriptor number was reused");
  const survivor = new DescriptorLedger(memory);
  survivor.closeAll();
  assert.deepEqual(rest.filter(isOpen), []);
  assert.equal(isOpen(reused), true);
  survivor.closeAll();
  sys.close(reused);
});
