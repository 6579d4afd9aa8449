import assert from "node:assert/strict";
import { test } from "node:test";
import { graphText } from "../../../../src/cli/ui/map/graph-text.ts";
import { emptySnapshot, type Snapshot } from "../../../../src/cli/ui/snapshot.ts";
import { plainItem } from "../../../../src/cli/ui/watch/items.ts";

const [from, to] = ["node:a", "node:b"];
const snapshot: Snapshot = {
  ...emptySnapshot,
  items: [
    { ...plainItem("node", "a"), state: "ready" },
    plainItem("node", "b"),
    plainItem("network", "my_net"),
  ],
  traffic: (["allowed", "audited", "denied"] as const).map((verdict) => ({
    from,
    to,
    fromName: "",
    toName: "",
    port: "80/tcp",
    verdict,
    reason: "",
    count: 1,
    bytesPerSecond: 1000,
  })),
  problems: [
    {
      Code: "node-connection",
      Reason: "node-connection/test",
      Args: {},
      Subject: "",
      Check: "cut",
      Level: "problem",
      Found: "",
      Advice: "",
      about: [from, to],
      isLoss: true,
    },
  ],
};

test("renders the map as Graphviz DOT", () => {
  assert.equal(
    graphText(snapshot, "dot", "network"),
    String.raw`digraph weft {
  rankdir=LR;
  node [shape=box, style=rounded];
  subgraph cluster_0 {
    label="my_net";
    e0 [label="empty", shape=plain];
  }
  subgraph cluster_1 {
    label="nodes";
    c0 [label="a\nready\nproblem - cut", color="#c62828"];
    c1 [label="b\nproblem - cut", color="#c62828"];
  }
  c0 -> c1 [label="80/tcp", penwidth=2.5];
  c0 -> c1 [label="80/tcp audited", style=dotted];
  c0 -> c1 [label="80/tcp denied", style=dashed, color="#c62828"];
  c0 -> c1 [label="lost", style=dashed, color="#c62828", dir=none];
}
`,
  );
});

test("renders the map as Mermaid", () => {
  assert.equal(
    graphText(snapshot, "mermaid", "network"),
    `flowchart LR
  subgraph g0 ["my_net"]
  end
  subgraph g1 ["nodes"]
    c0("a<br>ready<br>problem - cut")
    c1("b<br>problem - cut")
  end
  c0 -->|"80/tcp"| c1
  c0 -.->|"80/tcp audited"| c1
  c0 -.-x|"80/tcp denied"| c1
  c0 x-.-x|"lost"| c1
  linkStyle 2 stroke:#c62828
  linkStyle 3 stroke:#c62828
  style c0 stroke:#c62828
  style c1 stroke:#c62828
`,
  );
});

test("escapes special characters in labels", () => {
  const hostile = { ...emptySnapshot, items: [plainItem("container", '\\"]\n<b>&`_x_#')] };
  assert.ok(graphText(hostile, "dot", "node").includes('[label="\\\\\\"] <b>&amp;`_x_#"];'));
  assert.ok(
    graphText(hostile, "mermaid", "node").includes('("#92;#34;#93; #60;b#62;#38;#96;#95;x#95;#35;")'),
  );
});

test("truncates very long container names", () => {
  const problems = snapshot.problems.map(({ isLoss: _, ...problem }) => ({
    ...problem,
    Level: "warning" as const,
  }));
  const text = graphText(
    {
      ...snapshot,
      problems,
      traffic: [],
      items: [...snapshot.items, plainItem("container", "a".repeat(20_000))],
    },
    "dot",
    "node",
  );
  assert.doesNotMatch(text, /a{301}|color|problem/);
});
