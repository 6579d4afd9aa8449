// Tests the UI in Chromium against a lab running examples/shop. Deploying is slow, so all steps share one
// deployment.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { isIP } from "node:net";
import { addressOf } from "../../../../src/cli/foreground/local-server.ts";
import { prepareShop, withExample } from "../../../e2e/cluster/example-stacks.ts";
import { type ClusterFixture, clusterTests } from "../../../e2e/cluster/test-cluster.ts";
import { startLoad } from "../../../e2e/cluster/test-services.ts";
import { until } from "../../../e2e/until.ts";
import { startUi } from "../running-ui.ts";
import { type MapPage, withMap } from "./map-page.ts";

/** Playwright treats a straight line as invisible because its bounding box has zero height. */
const attached = { state: "attached" } as const;
const detached = { state: "detached" } as const;

const steps = [
  showsTheShop,
  followsScaling,
  showsDenial,
  tracesToTheRule,
  omitsProbes,
  showsFailingTask,
  showsCrashLoop,
  escapesHtml,
  rejectsOtherSites,
  drawsGraph,
  showsPartition,
  survivesRestart,
];

clusterTests()("the map shows live changes in a lab running the example stack", (fixture) =>
  withExample("shop", fixture, async (user) => {
    const deploy = await prepareShop(user);
    await user.weft(["node", "update", "--label-add", "database=true", "node2"]);
    await deploy("password");
    const load = startLoad(fixture.outside, [`http://${fixture.nodes[0].ipv4}:8080/`], {
      perSecond: 2,
      count: 1000,
    });
    const ui = await startUi(["lab", "ui", "--no-open"], { WEFT_LAB: fixture.lab.dir });
    try {
      await withMap(ui.url, async (map) => {
        for (const step of steps) await step(map, fixture);
      });
    } finally {
      await Promise.all([ui.stop(), load.stop()]);
    }
    assert.equal(ui.errors(), "");
  }),
);

async function timed(what: string, waiting: Promise<unknown>): Promise<void> {
  const start = performance.now();
  await waiting;
  console.log(`${what} after ${Math.round(performance.now() - start)} ms`);
}

/** Omits external hosts, whose cards come and go with their flows and may return in another cell. */
async function lastingPositions(map: MapPage): Promise<Readonly<Record<string, string>>> {
  const cards = Object.entries(await map.positions());
  return Object.fromEntries(cards.filter(([name]) => name !== "external clients" && isIP(name) === 0));
}

async function showsTheShop(map: MapPage): Promise<void> {
  await map.line("allowed", "external clients", "shop_proxy").waitFor(attached);
  await map.line("allowed", "shop_proxy", "shop_app").waitFor(attached);
  await map
    .line("allowed", "shop_app", "shop_db")
    .filter({ hasText: /5432\/tcp.*B\/s/ })
    .waitFor(attached);
  await map.line("allowed", "shop_app", "shop_cache").waitFor(attached);
  await (await map.rowsOf("Node pairs"))
    .filter({ hasText: /\d ms0%1420/ })
    .nth(5)
    .waitFor();
  await (await map.rowsOf("Events")).filter({ hasText: "shop_db" }).first().waitFor();
  assert.deepEqual(await map.layoutErrors(), []);
  await map.card("shop_db").click(); // from now on, new flows don't rearrange the map
  await map.button("Close").click();
}

async function followsScaling(map: MapPage, { nodes: [one] }: ClusterFixture): Promise<void> {
  const positions = await lastingPositions(map);
  const hasFourTasks = map
    .card("shop_proxy")
    .filter({ hasText: "/4 tasks" })
    .locator(".dots i")
    .nth(3)
    .waitFor();
  await Promise.all([
    timed("scaled service shown", hasFourTasks),
    one.ok("service", "scale", "shop_proxy=4"),
  ]);
  await timed("running tasks shown", map.card("shop_proxy").getByText("4/4 tasks").waitFor());
  assert.deepEqual(await lastingPositions(map), positions);
}

async function showsDenial(map: MapPage, { lab, nodes: [one, , three] }: ClusterFixture): Promise<void> {
  await three.run("thief", "--network", "shop_back");
  await three.ok("exec", "thief", "sh", "-c", "(sleep 60 | nc db 5432) >/dev/null 2>&1 &");
  await map.line("allowed", "thief", "shop_db").waitFor(attached);
  const ingress = [{ from: [{ service: "shop_app" }], ports: [5432] }];
  await one.client.applyPolicies({
    Policies: [{ name: "db", network: "shop_back", select: { service: "shop_db" }, ingress }],
  });
  assert.match(
    (await lab.run(..."exec node3 weft exec thief nc -w 1 db 5432".split(" "))).stderr,
    /timed out/,
  );
  await map.line("denied", "thief", "shop_db").waitFor(attached);
  assert.equal(await map.line("allowed", "thief", "shop_db").count(), 0);
  assert.equal(
    await map.page.evaluate(`getComputedStyle(document.querySelector(".lines .denied .cross")).color`),
    "rgb(198, 40, 40)",
  );
  await (await map.rowsOf("Flows")).filter({ hasText: /thief.*ingress denied by db/ }).waitFor();
  await (await map.rowsOf("Policies")).filter({ hasText: /^shop_app.*5432/ }).waitFor();

  await map.button("Trace").click();
  await map.card("thief").click();
  await map.card("shop_db").click();
  await map.panel.getByRole("status").getByText("ingress denied by db").waitFor();
  await one.ok("policy", "rm", "db");
  await map.line("denied", "thief", "shop_db").waitFor(detached);
}

async function tracesToTheRule(map: MapPage, { nodes: [, two, three] }: ClusterFixture): Promise<void> {
  const marks = () =>
    Promise.all(
      ["thief", "node3", "node2", "shop_db"].map(async (name) =>
        (await map.card(name).locator("mark").allTextContents()).join(),
      ),
    );
  await map.button("Send a probe").click();
  await map.panel.getByRole("status").getByText("thief can reach").waitFor();
  await map.card("shop_db").getByText("reachable").waitFor();
  assert.deepEqual(await marks(), ["1", "2", "3", "4 · reachable"]);

  await two.exec(
    "nft",
    `table inet mine { chain input { type filter hook input priority 0; ip saddr ${await three.tunnelAddress()} udp dport 4789 drop; }; }`,
  );
  await map.button("Send a probe").click();
  await map.panel.getByRole("status").getByText("in inet mine input").first().waitFor();
  await map.card("node2").getByText("ends here").waitFor();
  assert.deepEqual(await marks(), ["1", "2", "3 · ends here", ""]);
  assert.match((await map.panel.getByRole("listitem").last().textContent()) ?? "", /^node2: dropped/);
  await two.exec("nft", "delete table inet mine");
  await map.button("Close").click();
}

async function omitsProbes(_: MapPage, { nodes: [one, two, three] }: ClusterFixture): Promise<void> {
  await three.run("quiet", "--network", "shop_back", "--network", "shop_front");
  for (const target of ["shop_db:5432", "shop_proxy:80", "shop_db", `${two.ipv4}:8080`])
    await one.ok("trace", "quiet", target);
  assert.doesNotMatch(await one.ok("flows"), /quiet|node3/);
}

async function showsCrashLoop(map: MapPage, { lab, nodes: [, two] }: ClusterFixture): Promise<void> {
  await two.ok(
    ..."run -d --name loop --restart always --rootfs /var/lib/rootfs sh -c".split(" "),
    "echo no password >&2; exit 4",
  );
  await map.card("loop", ".problem").waitFor();
  await map.panel.getByText("code 4. Last log line: no password").waitFor();
  const { stdout } = await lab.run(..."exec node1 weft status".split(" "));
  assert.match(stdout, /PROBLEM {2}node2: container loop: keeps restarting/);
  await two.ok("rm", "-f", "loop");
  await map.card("loop").waitFor(detached);
}

async function showsFailingTask(map: MapPage, { nodes: [one] }: ClusterFixture): Promise<void> {
  await one.ok(
    ..."service create -d --name broken --rootfs /var/lib/rootfs sh -c".split(" "),
    "echo no database >&2; exit 3",
  );
  await map.card("broken", ".problem").waitFor();
  await map.panel
    .getByRole("article")
    .filter({ hasText: /is not running.*3.*Last log line: no database/ })
    .waitFor();
  await map.card("broken").click();
  await map.panel
    .getByRole("article")
    .filter({ hasText: /Last failure.*code 3.*no database/ })
    .waitFor();
  await one.ok("service", "rm", "broken");
  await map.card("broken").waitFor(detached);
}

/**
 * Puts the XSS payload in a label because weft rejects it as a name. appearance.full.test.ts covers names
 * using a fake daemon.
 */
async function escapesHtml(map: MapPage, { nodes: [, two] }: ClusterFixture): Promise<void> {
  const script = "<img src=x onerror=alert(1)>";
  assert.match(await two.fails("run", "--name", script, "--rootfs", "/var/lib/rootfs", "true"), /invalid/i);
  await two.run("constructor", "--label", `note=${script}`);
  await map.card("constructor").click();
  await map.panel.getByText("Labels", { exact: true }).click();
  await map.panel.getByText(`note=${script}`).waitFor();
  await map.button("Close").click();
}

async function rejectsOtherSites({ page }: MapPage): Promise<void> {
  const [url, other] = [page.url(), await page.context().newPage()];
  for (const address of [
    new URL("/", url).href,
    new URL("/snapshot", url).href,
    url.replace("127.0.0.1", "rebound.example"),
  ])
    assert.equal((await other.goto(address))?.status(), 403, address);
  // Simulate another site that has obtained the token.
  const site = createServer((_, response) =>
    response.setHeader("Content-Type", "text/html").end(`<form method="post" action="${url}trace"><button>`),
  );
  try {
    await once(site.listen(0, "127.0.0.1"), "listening");
    await other.goto(`http://127.0.0.1:${addressOf(site).port}/`);
    await assert.rejects(other.evaluate(`fetch("${url}snapshot")`), /Failed to fetch/);
    await other.getByRole("button").click();
    await other.getByText("weft ui does not allow cross-origin requests").waitFor();
  } finally {
    await other.close();
    site.close();
  }
}

async function drawsGraph(_: MapPage, { nodes: [one] }: ClusterFixture): Promise<void> {
  const picture = execFileSync("dot", ["-Tsvg"], { input: await one.ok("graph"), encoding: "utf8" });
  for (const text of ["shop_back + shop_front", "shop_db", "5432/tcp", "node3"])
    assert.ok(picture.includes(`>${text}</text>`), text);
}

async function showsPartition(map: MapPage, { lab }: ClusterFixture): Promise<void> {
  const loss = map.line("lost", "node2", "node3");
  await loss.waitFor(detached);
  // Otherwise node1 would relay their traffic after a few seconds, and the loss would end.
  const noRelay = (verb) => lab.ok(...`exec node1 ip rule ${verb} iif weft-wg blackhole`.split(" "));
  await noRelay("add");
  await lab.ok("cut", "node2", "node3");
  await timed("partition shown", loss.waitFor(attached));
  await map.panel
    .getByRole("article")
    .filter({ hasText: /cluster: .*node2.* node3.*Next step/s })
    .first()
    .waitFor();
  await lab.ok("heal");
  await noRelay("delete");
  await loss.waitFor(detached);
}

async function survivesRestart(map: MapPage, { lab, nodes: [, two] }: ClusterFixture): Promise<void> {
  const positions = await lastingPositions(map);
  await lab.ok("kill", "node1");
  await map.page.getByRole("alert").getByText("weft lab start node1").waitFor();
  await lab.ok("start", "node1");
  await timed("the page is live again", map.page.getByRole("alert").waitFor(detached));
  await two.run("newcomer", "--network", "shop_front");
  // Retry, because connections go unrecorded until flow monitoring resumes after the restart.
  await until("the new container's flows appear", async () => {
    await lab.run(..."exec node2 weft exec newcomer wget -qO- http://proxy/".split(" "));
    return (await map.line("allowed", "newcomer", "shop_proxy").count()) > 0;
  });
  const { newcomer: _, ...others } = await lastingPositions(map);
  assert.deepEqual(others, positions);
}
