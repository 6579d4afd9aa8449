import type { Trace } from "../../../src/api/index.ts";

/** An outside client's attempt to connect to node1. The lab is set up in application/inbound.full.test.ts. */
export interface InboundCase {
  readonly name: string;
  readonly port: number;
  readonly protocol?: "udp";
  /** The client's address. The trace is given this address, unless `isAnonymous`. */
  readonly from?: string;
  readonly isAnonymous?: true;
  readonly waitSeconds?: number;
  /** Where the fault is injected, as an nftables rule or a shell command. Defaults to node1. */
  readonly on?: "node2" | "outside";
  readonly rule?: readonly [chain: string, rule: string];
  readonly run?: string;
  readonly undo?: string;
  /** Set if a probe continues the trace, so that the recorded evidence doesn't give the whole verdict. */
  readonly needsProbe?: true;
  readonly expected: RegExp;
}

export function inboundSummary({ Reachable, Verdict, Advice }: Trace): string {
  return `${Reachable ? "ok" : "failed"}: ${Verdict} ${Advice}`;
}

const filter = (hook: string, priority = 0) => `filter hook ${hook} priority ${priority}`;
const ban = "ip saddr 203.0.113.7 drop";

export const inboundCases: readonly InboundCase[] = [
  {
    name: "a working port",
    port: 9090,
    isAnonymous: true,
    expected:
      /^ok: 203.0.113.7 reached node1 at 198.18.0.1:9090\/tcp. web replied via eth0 on node1, and the client completed/,
  },
  {
    name: "a working UDP port",
    port: 9090,
    protocol: "udp",
    expected: /^ok: .* web replied via eth0 .* cannot see whether/,
  },
  {
    name: "IPv6",
    port: 9096,
    from: "fd18::254",
    isAnonymous: true,
    expected: /^ok: fd18::254 reached .* six replied/,
  },
  {
    name: "the routing mesh",
    port: 8080,
    isAnonymous: true,
    expected: /^ok: .* front\.1\.\w+ replied via eth0 on node1/,
  },
  {
    name: "the provider's firewall",
    port: 9090,
    waitSeconds: 1,
    on: "outside",
    rule: [filter("output"), "tcp dport 9090 drop"],
    expected:
      /^failed: Nothing from 203.0.113.7 reached port 9090\/tcp on any node.*security group.*\n.*9090\/tcp by web on node1/,
  },
  {
    name: "a ban in front of the routing mesh",
    port: 8080,
    rule: [filter("forward"), ban],
    expected:
      /^failed: .* On node1, the rule ".*ip saddr 203.0.113.7 drop" in inet broken c drops the request/,
  },
  {
    name: "a ban before conntrack",
    port: 9090,
    isAnonymous: true,
    rule: [filter("prerouting", -300), ban],
    expected: /^failed: .*drops the request/,
  },
  {
    name: "a ban in front of the proxy",
    port: 9090,
    from: "fd18::254",
    rule: [filter("input"), "tcp dport 9090 reject"],
    expected: /^failed: .*drops the request/,
  },
  { name: "the wrong target port", port: 9091, expected: /^failed: .* web listens on .*, not on 81/ },
  {
    name: "a port published on localhost",
    port: 9092,
    expected: /^failed: .*\n.*published as 127.0.0.1:9092\/tcp by web/,
  },
  {
    name: "UDP published as TCP",
    port: 9093,
    protocol: "udp",
    expected: /^failed: .*\n.*published as 9093\/tcp by web/,
  },
  { name: "an unpublished port", port: 9094, expected: /^failed: .*\nweft does not publish port 9094/ },
  { name: "a service without tasks", port: 8081, expected: /^failed: .* Service idle has no tasks/ },
  {
    name: "a dropped reply",
    port: 9090,
    rule: [filter("forward"), "ip daddr 203.0.113.7 drop"],
    expected: /^failed: .*drops the reply/,
  },
  {
    name: "a reply that is lost outside",
    port: 9090,
    on: "outside",
    rule: [filter("input"), "tcp sport 9090 drop"],
    expected: /^failed: .* web replied via eth0 on node1, but the client never acknowledged/,
  },
  {
    name: "a reply that takes another interface",
    port: 9090,
    run: "ip link add vpn type veth peer vpn1; ip link set vpn up arp off; ip link set vpn1 up; ip route add 203.0.113.7 dev vpn; sysctl -w net.ipv4.conf.eth0.rp_filter=2",
    undo: "ip link delete vpn",
    expected: /^failed: .* node1 routes the reply for 203.0.113.7 to vpn/,
  },
  {
    name: "the proxy",
    port: 9090,
    from: "fd18::254",
    needsProbe: true,
    expected: /^ok: .* completed the TCP handshake.* can reach web/,
  },
  {
    name: "the proxy with no server",
    port: 9091,
    from: "fd18::254",
    needsProbe: true,
    expected: /^failed: .* web listens on .*, not on 81/,
  },
  {
    name: "a blocked tunnel",
    port: 8080,
    on: "node2",
    rule: [filter("input", -10), "udp dport 4789 drop"],
    needsProbe: true,
    expected: /^failed: .* node2 blocks inbound UDP port 4789 from node1/,
  },
  {
    name: "the wrong target port behind SNAT",
    port: 9091,
    rule: ["nat hook postrouting priority 0", "tcp dport 81 masquerade"],
    needsProbe: true,
    expected: /^failed: .* web listens on .*, not on 81/,
  },
  {
    name: "a client whose address is in a container network",
    port: 9090,
    isAnonymous: true,
    from: "172.17.9.9",
    on: "outside",
    run: "ip address add 172.17.9.9/32 dev lo",
    expected: /^failed: 172.17.9.9 reached node1 .* run `weft trace 172.17.9.9 9090\/tcp`/,
  },
];
