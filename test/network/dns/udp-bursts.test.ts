import assert from "node:assert/strict";
import { test } from "node:test";
import { newCounters } from "../../../src/network/dns/counters.ts";
import type { Respond } from "../../../src/network/dns/responder.ts";
import { serveDns } from "../../../src/network/dns/server.ts";
import { boundPair, openSockets } from "./bound-sockets.ts";
import { BurstClient } from "./burst-client.ts";

interface Rig {
  readonly counters: ReturnType<typeof newCounters>;
  /** Opens a new client connected to the server. */
  readonly client: () => BurstClient;
}

/** Runs `use` with a server and checks for socket leaks. */
async function withServer(respond: Respond, use: (rig: Rig) => Promise<void>): Promise<void> {
  const before = openSockets();
  const { fds, udpPort } = boundPair();
  const counters = newCounters();
  const server = await serveDns({ ...fds, respond, counters });
  const clients: BurstClient[] = [];
  const client = () => {
    const opened = new BurstClient(udpPort);
    clients.push(opened);
    return opened;
  };
  try {
    await use({ counters, client });
  } finally {
    for (const one of clients) one.close();
    await server.close();
  }
  assert.deepEqual(openSockets(), before);
}

const echo: Respond = (message) => message;
const numbered = (count: number, prefix = "") => Array.from({ length: count }, (_, i) => `${prefix}${i}`);

test("answers a burst of 300 queries in order", async () => {
  await withServer(echo, async ({ client, counters }) => {
    const [a, b] = [client(), client()];
    for (const question of numbered(150)) {
      a.send(`a${question}`);
      b.send(`b${question}`);
    }
    const both = await Promise.all([a.take(150), b.take(150)]);
    assert.deepEqual(both, [numbered(150, "a"), numbered(150, "b")]);
    assert.equal(counters.dropped, 0);
  });
});

test("a flood delays other clients by at most one event-loop iteration", async () => {
  const order: string[] = [];
  const respond: Respond = (message) => {
    order.push(message.toString());
    return message;
  };
  await withServer(respond, async (flooded) => {
    const flooder = flooded.client();
    await withServer(respond, async (quiet) => {
      const bystander = quiet.client();
      flooder.send(...numbered(230, "flood"));
      bystander.send("calm");
      await Promise.all([flooder.take(230), bystander.take(1)]);
      const before = order.indexOf("calm");
      // In one event-loop iteration, weft reads up to 128 datagrams and Node.js reads 32 more.
      assert.ok(before <= 160, `${before} flood queries were answered first`);
    });
  });
});

test("spreads expensive queries over several event-loop iterations without dropping any", async () => {
  const order: string[] = [];
  const long: Respond = (message) => {
    order.push(message.toString());
    return message.toString() === "calm" ? message : Buffer.concat([message, Buffer.alloc(20_000)]);
  };
  await withServer(long, async (flooded) => {
    const flooders = [flooded.client(), flooded.client()];
    await withServer(long, async (quiet) => {
      const bystander = quiet.client();
      for (const [i, flooder] of flooders.entries()) flooder.send(...numbered(60, `${i}-`));
      bystander.send("calm");
      await bystander.take(1);
      const before = order.indexOf("calm");
      assert.ok(before <= 8, `${before} flood queries were answered first`); // a 20,000-byte response costs 40 of 128 units
      for (const [i, flooder] of flooders.entries()) {
        const answers = await flooder.take(60);
        assert.deepEqual(
          answers.map((answer) => answer.slice(0, answer.indexOf("\0"))),
          numbered(60, `${i}-`),
        );
      }
      assert.equal(flooded.counters.dropped, 0);
    });
  });
});

test("drops queued queries when the socket closes", async () => {
  const long: Respond = () => Buffer.alloc(60_000);
  for (let round = 0; round < 5; round++) {
    await withServer(long, async ({ client }) => {
      const flooder = client();
      flooder.send(...numbered(100));
      await flooder.take(1);
    });
  }
});

test("routes out-of-order async responses to the right clients", async () => {
  const waiting: (() => void)[] = [];
  const respond: Respond = (message) => {
    if (message[0] !== "l".charCodeAt(0)) return message;
    return new Promise((resolve) => waiting.push(() => resolve(message)));
  };
  await withServer(respond, async ({ client }) => {
    const clients = numbered(20).map(() => client());
    for (const [i, one] of clients.entries()) one.send(`late${i}`, `soon${i}`);
    for (const [i, one] of clients.entries()) assert.deepEqual(await one.take(1), [`soon${i}`]);
    const noise = client();
    noise.send(...numbered(100)); // overwrites the pending queries' buffers
    await noise.take(100);
    assert.equal(waiting.length, 20);
    for (const release of waiting.reverse()) release();
    for (const [i, one] of clients.entries()) assert.deepEqual(await one.take(1), [`late${i}`]);
  });
});

test("ignoring some queries in a burst does not affect responses to the rest", async () => {
  const odd: Respond = (message) => (Number(message.toString()) % 2 === 0 ? undefined : message);
  await withServer(odd, async ({ client }) => {
    const one = client();
    one.send(...numbered(100));
    assert.deepEqual(
      await one.take(50),
      numbered(100).filter((_, i) => i % 2 === 1),
    );
  });
});

test("truncates incoming messages to 4096 bytes", async () => {
  const length: Respond = (message) => Buffer.from(String(message.length));
  await withServer(length, async ({ client }) => {
    const one = client();
    one.send(...["a", "b", "c"].map((letter) => letter.repeat(5000)), "d");
    assert.deepEqual(await one.take(4), ["4096", "4096", "4096", "1"]);
  });
});

test("sends responses of the maximum datagram size", async () => {
  const maxSize: Respond = (message) => Buffer.alloc(65_507, message);
  await withServer(maxSize, async ({ client, counters }) => {
    for (let round = 0; round < 5; round++) {
      const clients = ["a", "b", "c", "d"].map((letter) => ({ letter, one: client() }));
      for (const { letter, one } of clients) one.send(letter);
      for (const { letter, one } of clients) assert.deepEqual(await one.take(1), [letter.repeat(65_507)]);
    }
    assert.equal(counters.dropped, 0);
  });
});

test("a failed send to one client does not affect responses to other clients", async () => {
  const respond: Respond = (message) => (`${message}` === "too long" ? Buffer.alloc(65_508) : message);
  await withServer(respond, async ({ client, counters }) => {
    const live = client();
    for (let round = 0; round < 3; round++) {
      const gone = numbered(30).map(() => client());
      for (const [i, one] of gone.entries()) {
        one.send(i === 10 ? "too long" : "gone");
        live.send(String(i));
      }
      for (const one of gone) one.close();
      assert.deepEqual(await live.take(30), numbered(30));
    }
    assert.equal(counters.dropped, 3);
  });
});
