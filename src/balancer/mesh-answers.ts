import { nodeMacPrefix } from "../core/index.ts";
import { type KernelObject, meshTableName, type NetnsRef } from "../kernel/index.ts";
import { nftables } from "../kernel/netlink/index.ts";

const { ct, expressionClause, masked, match, meta, payloadBits, priorities, rules, setMeta, withBits } =
  nftables;

/** Where an Ethernet header has the two parts of a node's MAC address, in bytes. */
const destination = { prefix: 0, number: 4 } as const;
const source = { prefix: 6, number: 10 } as const;

/**
 * The upper half of an answer's mark: "we" in ASCII. The lower half is the host's number. Programs in the task set marks too, as VPNs
 * do, and the hook `egress` cannot ask conntrack whether a packet is an answer.
 */
const answerTag = { bits: 0x7765_0000, mask: 0xffff_0000 } as const;
/** The last priority before NF_IP_PRI_CONNTRACK_CONFIRM. The task's own routes and rules have seen the task's own mark by then. */
const afterAllRules = 2 ** 31 - 2;

const isHost = ({ prefix }: { readonly prefix: number }) =>
  match(payloadBits("link", prefix * 8, 32), "==", nodeMacPrefix);

/**
 * Returns the objects by which a task answers through the host that its client asked. The client's address is not translated, so the
 * task's routes would send the answer to the task's own host, which does not know the connection.
 *
 * The number of the asking host becomes the connection's conntrack zone. An answer gets the zone into its mark, and from there into
 * its destination MAC address. `link` is the interface of the task's default route. Needs Linux 5.16, for the hook `egress`.
 */
export function planMeshAnswers(netns: NetnsRef, link: string): readonly KernelObject[] {
  const remember = [
    match(meta("iifname"), "==", link),
    isHost(source),
    expressionClause({ kind: "payload", base: "link", offset: source.number, length: 2, into: 0 }),
    expressionClause({ kind: "ct-set", key: "zone", direction: "original", from: 0 }),
  ];
  const zone = ct("zone", "original");
  const mark = [
    match(ct("direction"), "==", "reply"),
    match(zone, "!=", 0),
    match(meta("oifname"), "==", link),
    setMeta("mark", withBits(zone, answerTag.bits, answerTag.mask)),
  ];
  const redirect = [
    match(masked(meta("mark"), answerTag.mask), "==", answerTag.bits),
    isHost(destination),
    expressionClause({ kind: "meta", key: "mark", into: 0 }),
    expressionClause({ kind: "payload-set", base: "link", offset: destination.number, length: 2, from: 0 }),
  ];
  const filter = { type: "filter", policy: "accept" } as const;
  const chains = {
    remember: {
      hook: { ...filter, hook: "prerouting", priority: priorities.raw },
      rules: rules("inet", [remember]),
    },
    answer: {
      hook: { ...filter, hook: "postrouting", priority: afterAllRules },
      rules: rules("inet", [mark]),
    },
    // A client may use the same source port through two hosts. With a NAT chain, the kernel changes the second connection's port.
    ports: { hook: { type: "nat", hook: "input", priority: priorities.srcnat, policy: "accept" }, rules: [] },
  } as const;
  const egress = {
    hook: { ...filter, hook: "egress", priority: priorities.filter, devices: [link] },
    rules: rules("netdev", [redirect]),
  } as const;
  const table = { table: meshTableName, sets: {} };
  return [
    { kind: "nft-table", netns, definition: { ...table, family: "inet", chains } },
    { kind: "nft-table", netns, definition: { ...table, family: "netdev", chains: { egress } } },
    // Linux 6.1 would otherwise choose the socket before it changes the port.
    { kind: "sysctl", netns, key: "net/ipv4/ip_early_demux", value: "0" },
  ];
}
