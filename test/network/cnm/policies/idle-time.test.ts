import assert from "node:assert/strict";
import { test } from "node:test";
import { idleTimes } from "../../../../src/network/cnm/policies/idle-time.ts";

const timeouts = {
  tcp_timeout_established: 432_000,
  tcp_timeout_time_wait: 120,
  tcp_timeout_unacknowledged: 300,
  tcp_timeout_max_retrans: 300,
  udp_timeout: 30,
  udp_timeout_stream: 120,
  icmp_timeout: 30,
};
const idleMsOf = idleTimes({ sysctl: (key) => timeouts[key.replace(/.*conntrack_/, "")]?.toString() });
const [tcp, udp] = [{ protocol: 6 }, { protocol: 17 }];

for (const [what, flow, seconds] of [
  ["an active connection", { original: tcp, tcpState: 3, timeoutSeconds: 431_999 }, 0],
  ["an idle connection", { original: tcp, tcpState: 3, timeoutSeconds: 431_399 }, 600],
  ["a connection with unacknowledged data", { original: tcp, tcpState: 3, timeoutSeconds: 289 }, 10],
  ["a closed connection", { original: tcp, tcpState: 7, timeoutSeconds: 99 }, 20],
  ["a UDP exchange", { original: udp, status: 2, timeoutSeconds: 19 }, 10],
  ["a UDP stream", { original: udp, status: 6, timeoutSeconds: 19 }, 100],
  ["a ping", { original: { protocol: 1, icmp: {} }, timeoutSeconds: 24 }, 5],
  ["an entry whose timeout has since been lowered", { original: udp, timeoutSeconds: 60 }, 0],
  ["an entry in a flowtable, which has no timeout", { original: tcp, tcpState: 3 }, 0],
  ["another protocol", { original: { protocol: 47 }, timeoutSeconds: 5 }, 0],
] as const)
  test(`tells the idle time of ${what}`, () =>
    assert.equal(idleMsOf({ status: 0, ...flow }), 1000 * seconds));
