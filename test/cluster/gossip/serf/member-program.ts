// A member of weft's gossip among agents of Serf: NAME ADDRESS KEY [JOIN]. It prints the states of all members whenever one changes,
// and leaves on SIGINT.

import {
  Keyring,
  type Member,
  Membership,
  openSocketTransport,
  systemTimers,
} from "../../../../src/cluster/gossip/index.ts";
import { parseAddress, systemRandom } from "../../../../src/core/index.ts";

const [, , name = "", address = "", key = "", join] = process.argv;
const at = (host: string) => ({ address: parseAddress(host), port: 7946 });
const states: Record<string, string> = { [name]: "alive" };
const print = () => console.log(JSON.stringify(states));

function changed(member: Member): void {
  states[member.name] = member.state === "dead" ? "failed" : member.state; // Serf's word
  print();
}

const membership = new Membership({
  name,
  transport: await openSocketTransport({ bind: at(address) }),
  environment: {
    timers: systemTimers,
    random: systemRandom,
    log: { warn: console.error, info: console.error },
    wallClock: Date.now,
  },
  keyring: new Keyring([Buffer.from(key, "base64")]),
  // Serf takes only members that claim its own versions (serf: serf/serf.go, ProtocolVersionMin and ProtocolVersionMax).
  delegateVersions: { min: 2, max: 5, current: 5 },
  delegate: {
    meta: () => new Uint8Array(0),
    received: () => {},
    broadcasts: () => [],
    localState: () => new Uint8Array(0),
    mergeState: () => {},
    joined: changed,
    gone: changed,
    updated: () => {},
  },
});
membership.start();
if (join !== undefined) await membership.join([at(join)]);
print();
process.once("SIGINT", async () => {
  await membership.leave(10_000);
  await membership.close();
});
