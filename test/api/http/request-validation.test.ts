import assert from "node:assert/strict";
import { IncomingMessage, ServerResponse } from "node:http";
import { Socket } from "node:net";
import { test } from "node:test";
import { defaultLimits } from "../../../src/api/http/http-options.ts";
import { readJson } from "../../../src/api/http/request-validation.ts";

/** Parses a request whose body is already fully buffered. */
function read(remoteAddress: string, bytes: number): Promise<unknown> {
  const socket = Object.defineProperty(new Socket(), "remoteAddress", { value: remoteAddress });
  const incoming = Object.assign(new IncomingMessage(socket), { complete: true });
  incoming.push("{}".padEnd(bytes));
  incoming.push(null);
  return readJson({
    incoming,
    outgoing: new ServerResponse(incoming),
    limits: defaultLimits,
    awaitsContinue: false,
  });
}

test("parses large request bodies one at a time, alternating between clients", async () => {
  const events: string[] = [];
  const countRound = () => {
    events.push("round");
    timer = setImmediate(countRound);
  };
  let timer = setImmediate(countRound);
  const requests = [
    ["greedy", 4097],
    ["greedy", 4097],
    ["greedy", 4097],
    ["modest", 4097],
    ["small", 4096],
  ] as const;
  await Promise.all(requests.map(([from, bytes]) => read(from, bytes).then(() => events.push(from))));
  clearImmediate(timer);
  assert.deepEqual(
    events.filter((event) => event !== "round"),
    ["small", "greedy", "modest", "greedy", "greedy"],
  );
  assert.doesNotMatch(events.join(" "), /(greedy|modest) (greedy|modest)/);
});
