import assert from "node:assert/strict";
import { clusterTests } from "../../cluster/test-cluster.ts";
import { needsKernel } from "../../needs-kernel.ts";
import { type Breakage, workingWays } from "./breakages.ts";
import { TraceLab, wordsOf } from "./trace-lab.ts";

needsKernel("vxlan", "nftables bridge", "ESP");

const labTest = clusterTests();
const dropEsp = { node2: "iptables -A INPUT -p esp -j DROP" };

const breakages: readonly Breakage[] = [
  {
    name: "the receiver's firewall drops ESP",
    break: dropEsp,
    trace: "a b:7777",
    cause: "firewall",
    says: /node2 does not accept ESP from node1: the rule/,
  },
  {
    name: "the receiver's firewall drops the port inside ESP",
    break: { node2: "iptables -A INPUT -p udp --dport 4790 -j DROP" },
    trace: "a b:7777",
    cause: "firewall",
    says: /^node2: node2 does not accept UDP port 4790 from node1/,
  },
  {
    name: "the receiver has no IPsec states",
    break: { node2: "ip xfrm state flush" },
    trace: "a b:7777",
    cause: "missing-ipsec",
    says: /node2 lacks the IPsec state/,
  },
  {
    name: "the sender has no IPsec states",
    break: { node1: "ip xfrm state flush" },
    trace: "a b:7777",
    cause: "missing-ipsec",
    says: /node1 lacks the IPsec state/,
  },
];

labTest("a trace and the nodes' probes follow ESP", async (scene) => {
  const lab = await TraceLab.create(scene, "-o", "encrypted");
  const [one] = scene.nodes;
  for (const { trace } of workingWays.slice(0, 4))
    assert.equal((await lab.trace(trace)).Reachable, true, trace);
  await one.ok("node", "ping");
  await lab.whileBroken(breakages.slice(0, 1), async () =>
    assert.match(
      (await one.weft("node", "ping")).stdout,
      /^node1 +node2 .* ESP, or 4790\/udp inside it, from node1 to node2 is lost$/m,
    ),
  );
  for (const breakage of breakages) {
    await lab.untilConnected();
    const trace = await lab.whileBroken([breakage], () => lab.trace(breakage.trace));
    assert.deepEqual(
      [trace.Cause, breakage.says.test(wordsOf(trace))],
      [breakage.cause, true],
      `${breakage.name}: ${wordsOf(trace)}`,
    );
  }
});
