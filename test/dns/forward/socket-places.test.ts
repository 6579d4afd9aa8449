import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { type ServerPlaces, SocketPlaces } from "../../../src/dns/forward/socket-places.ts";

/** Acquires as many slots for `server` as possible and returns the count. */
function takeAll(places: ServerPlaces<string>, server: string): number {
  let taken = 0;
  while (places.take(server)) taken++;
  return taken;
}

test("one client gets at most a third of the socket slots for one upstream", () => {
  const places = new SocketPlaces<string, string>(99);
  assert.equal(takeAll(places.of("red"), "slow"), 33);
  assert.equal(takeAll(places.of("blue"), "slow"), 11);
  assert.equal(takeAll(places.of("green"), "well"), 19);
  assert.equal(takeAll(places.of("red"), "well"), 6);
});

test("a new client always gets a socket slot, and slot counts stay consistent", () => {
  const server = fc.constantFrom("x", "y", "z");
  const step = fc.record({ user: fc.constantFrom("a", "b", "c"), server, take: fc.boolean() });
  fc.assert(
    fc.property(fc.integer({ min: 64, max: 99 }), fc.array(step, { maxLength: 400 }), (total, steps) => {
      const places = new SocketPlaces<string, string>(total);
      const held: string[] = [];
      for (const { user, server, take } of steps) {
        const key = `${user} ${server}`;
        if (take) {
          if (places.of(user).take(server)) held.push(key);
        } else {
          places.of(user).release(server); // no-op if no slot is held
          if (held.includes(key)) held.splice(held.indexOf(key), 1);
        }
        assert.equal(places.taken, held.length);
      }
      for (const server of ["x", "new"]) {
        assert.equal(places.of("new").take(server), true);
        places.of("new").release(server);
      }
    }),
  );
});
