import assert from "node:assert/strict";
import { test } from "node:test";
import { checkInitPorts, checkJoinPorts } from "../../../src/cluster/node/port-conflicts.ts";

const defaults = { manager: 2377, gossip: 7946, data: 4789 };
const using = (tcp: readonly number[], udp: readonly number[]) => ({
  tcpPortUsers: (port: number) => (tcp.includes(port) ? ["dockerd"] : []),
  udpPortUsers: (port: number) => (udp.includes(port) ? ["dockerd"] : []),
});
const swarm = using([2377, 7946], [7946, 4789]);

test("reports all conflicts with Swarm at once", () => {
  assert.throws(
    () => checkInitPorts(swarm, defaults, "0.0.0.0"),
    /2377\/tcp.*7946\/tcp.*7946\/udp.*4789\/udp.*Docker Swarm/,
  );
  assert.throws(
    () => checkJoinPorts(swarm, { data: 4789 }),
    /4789\/udp.*Docker Swarm.*init --listen-addr=0.0.0.0:2387 --gossip-port=7956 --data-path-port=4799$/,
  );
  checkInitPorts(swarm, { manager: 2387, gossip: 7956, data: 4799 }, "0.0.0.0");
});

test("suggests free ports, avoiding those that Swarm may bind later", () => {
  assert.throws(() => checkInitPorts(using([7946, 2388], []), defaults, "::"), {
    details: { flags: ["--listen-addr=[::]:2397", "--gossip-port=7956", "--data-path-port=4799"] },
  });
});

test("changes only the conflicting port if Swarm isn't running", () => {
  assert.throws(() => checkInitPorts(using([], [4790]), defaults, "::"), {
    message: "cannot create the cluster: port 4790/udp is in use by dockerd",
    details: { flags: ["--data-path-port=4799"] },
  });
});
