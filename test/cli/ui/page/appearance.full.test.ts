// Tests the real `weft ui` in Chromium against a fake daemon. Screenshots are saved to dist/screenshots for
// manual review.
import assert from "node:assert/strict";
import { EventEmitter, on } from "node:events";
import { join } from "node:path";
import { test } from "node:test";
import type { TraceRequest } from "../../../../src/api/index.ts";
import { WeftError } from "../../../../src/core/index.ts";
import {
  type AllOperations,
  fakeService,
  sampleEvent,
  sampleFlow,
  sampleNetwork,
  sampleProblem,
  sampleSummary,
} from "../../../api/fake-service.ts";
import { withServer } from "../../../api/http-fixture.ts";
import { until } from "../../../e2e/until.ts";
import { repositoryDir } from "../../../support/fixture-file.ts";
import { type RunningUi, startUi } from "../running-ui.ts";
import {
  daemonOf,
  failingFlow,
  fourStacks,
  openStream,
  sampleCluster,
  shopAndBlog,
  withFaults,
} from "../sample-cluster.ts";
import { type MapPage, withMap } from "./map-page.ts";

function withMapOf(
  daemon: Partial<AllOperations>,
  work: (map: MapPage, ui: RunningUi) => Promise<void>,
  viewport = { width: 1440, height: 900 },
): Promise<void> {
  return withServer(fakeService(daemon).service, async ({ socketPath }) => {
    const ui = await startUi(["ui", "--no-open"], { WEFT_HOST: socketPath });
    await withMap(
      ui.url,
      async (map) => {
        await map.panel.getByText("still loading").first().waitFor({ state: "detached" });
        await work(map, ui);
      },
      { viewport },
    ).finally(ui.stop);
  });
}

const viewports = {
  narrow: { width: 390, height: 844 },
  laptop: { width: 1366, height: 768 },
};

/** Checks the layout at both viewport sizes, and takes light and dark screenshots of each. */
async function assertReadable(map: MapPage, name: string): Promise<void> {
  for (const [size, viewport] of Object.entries(viewports)) {
    await map.page.setViewportSize(viewport);
    for (const colorScheme of ["light", "dark"] as const) {
      await map.page.emulateMedia({ colorScheme });
      await map.page.screenshot({
        path: join(repositoryDir(), `dist/screenshots/${name}-${size}-${colorScheme}.png`),
      });
    }
    assert.deepEqual(await map.layoutErrors(), [], `${name}, ${size}`);
  }
}

for (const size of [
  { nodes: 3, stacks: 1, replicas: 1 },
  { nodes: 4, stacks: 2, replicas: 5 },
  { nodes: 20, stacks: 10, replicas: 20 },
]) {
  const cluster = withFaults(sampleCluster(size));
  const { length } = cluster.tasks;
  test(`labels do not overlap or get clipped on a map with ${length} containers`, () =>
    withMapOf(
      daemonOf(() => cluster),
      async (map) => {
        await map.panel.getByText(`${length} containers`).waitFor();
        assert.equal(
          await map.page.locator(".card").count(),
          Math.min(4, size.nodes) + cluster.services.length,
        );
        await map.card("shop_cache").getByRole("img", { name: "problem" }).waitFor();
        await assertReadable(map, `${length}-by-network`);
        await map.button("By node").click();
        await map.card("shop_cache", ".problem").first().click();
        await map.panel.locator("code", { hasText: "weft service ps shop_cache" }).waitFor();
        assert.ok((await map.page.locator(".card").count()) < 170);
        await assertReadable(map, `${length}-by-node`);
      },
    ));
}

for (const stacks of [2, 8])
  test(`fits ${5 * stacks} services on a laptop screen, and zooms with the keyboard`, () =>
    withMapOf(
      daemonOf(() => withFaults(sampleCluster({ stacks }))),
      async (map) => {
        await map.untilMap("fits");
        await map.card("shop_cache").click();
        await map.panel
          .getByRole("article")
          .filter({ hasText: /exited with code 1.*hello/ })
          .waitFor();
        assert.equal(await map.panel.getByText("weft.stack=shop").isVisible(), false);
        for (const grouping of ["network", "node", "stack"]) {
          await map.button(`By ${grouping}`).click();
          await map.untilMap("fits");
        }
        const positions = await map.positions();
        await map.button("Zoom in").press("Enter");
        await map.untilMap("scrolls");
        assert.deepEqual(await map.positions(), positions);
        await map.button("Fit").press("Enter");
        await map.untilMap("fits");
        await map.button("Zoom in").press("Enter");
        await map.untilMap("scrolls");
        await map.button("Zoom out").press("Enter");
        await map.untilMap("fits");
        await map.button("Tidy up").click();
        await assertReadable(map, `${5 * stacks}-by-stack`);
      },
      viewports.laptop,
    ));

/** Checks that every name is whole, at least 10 px high on the screen, and wraps only between words. */
async function assertNamesLegible({ page }: MapPage): Promise<void> {
  const illegible = await page.evaluate(`[...document.querySelectorAll(".card strong")].filter((name) => {
    const zoom = name.getBoundingClientRect().width / name.offsetWidth;
    const words = [...name.childNodes].filter((node) => node.data).flatMap((node) =>
      [...node.data.matchAll(/[^-]+/g)].map(({ index, 0: word }) => {
        const range = new Range();
        range.setStart(node, index);
        range.setEnd(node, index + word.length);
        return range;
      }));
    return parseFloat(getComputedStyle(name).fontSize) * zoom < 10 || name.textContent.includes("…") ||
      words.some((word) => word.getClientRects().length > 1);
  }).map((name) => name.textContent)`);
  assert.deepEqual(illegible, []);
}

for (const isLive of [false, true])
  test(`25 services in four stacks are legible on a laptop screen${isLive ? ", if deployed while it is open" : ""}`, () => {
    let cluster = fourStacks(isLive ? 5 : 25);
    const changes = new EventEmitter();
    const events: AllOperations["events"] = async function* ({ signal }) {
      for await (const _ of on(changes, "change", { signal })) yield { ...sampleEvent(1), Type: "node" };
    };
    return withMapOf(
      { ...daemonOf(() => cluster), events },
      async (map) => {
        const screenshot = (name: string) =>
          map.page.screenshot({
            path: join(repositoryDir(), `dist/screenshots/25-${isLive ? "live" : "fresh"}-${name}.png`),
          });
        await map.card("shop_db").click(); // from now on, new flows don't rearrange the map
        await map.button("Close").click();
        for (const count of isLive ? [7, 11, 13, 18, 20, 25] : []) {
          cluster = fourStacks(count);
          changes.emit("change");
          await map.panel.getByText(`${count} services`).waitFor();
        }
        const api = "customer-portal-production_api";
        await map
          .line("allowed", api, "customer-portal-production_postgres-primary")
          .waitFor({ state: "attached" });
        for (const grouping of ["network", "stack", "node"]) {
          await map.button(`By ${grouping}`).click();
          await map.untilMap("fits");
          await screenshot(grouping);
          await assertNamesLegible(map);
          assert.deepEqual(await map.layoutErrors(), []);
        }

        await map.button("By network").click();
        await map.card(api).click();
        await map.panel
          .getByRole("row", { name: /to customer-portal-production_postgres-primary 5432.*allowed/ })
          .waitFor();
        assert.deepEqual((await map.page.locator(".port-label.allowed:visible").allTextContents()).sort(), [
          "5432",
          "6379",
          "8000",
        ]);
        await screenshot("selected");
        await map.card("shop_proxy").click();
        await map.card("shop_proxy").getByText("published").waitFor();
      },
      viewports.laptop,
    );
  });

test("a denied line leads to its policy", () =>
  withMapOf(daemonOf(sampleCluster), async (map) => {
    const line = map.line("denied", "shop_report", "shop_db").filter({ hasText: "ingress denied by db" });
    await line.locator(".cross").click();
    await map.panel.getByRole("row", { name: /to shop_db 5432.*ingress denied by db/ }).waitFor();
    await assertReadable(map, "denied");
  }));

test("draws failing connections, and traces exactly what the client dials", () => {
  const cluster = shopAndBlog();
  const toLocalhost = failingFlow(cluster, "shop_web", { To: sampleFlow.To, Port: 6379 });
  const flows = [...cluster.flows, { ...toLocalhost, To: { ...toLocalhost.From, Address: "::1" } }];
  const traces: TraceRequest[] = [];
  const trace: AllOperations["trace"] = async (request) => {
    traces.push(request);
    const Verdict = `Nothing listens on ${request.To} port ${request.Port}.`;
    return { Reachable: false, Verdict, Advice: "Run `weft ps`.", Hops: [], OtherFindings: [] };
  };
  return withMapOf(
    { ...daemonOf(() => ({ ...cluster, flows })), trace },
    async (map) => {
      const verdict = (text: string) => map.panel.getByRole("status").getByText(text).waitFor();
      await map.card("blog_cron", ".problem").getByText("port 3307 refused").waitFor();
      await map.card("shop_web", ".problem").getByText("localhost:6379 refused").waitFor();
      await map.panel.getByText("Last log line: hello").waitFor();
      await assertReadable(map, "failing-by-network");
      for (const grouping of ["node", "stack"]) {
        await map.button(`By ${grouping}`).click();
        await assertReadable(map, `failing-by-${grouping}`);
      }

      await map.line("failing", "blog_wordpress", "blog_redis").locator(".cross").click();
      await verdict("10.0.2.4 port 6379");
      await map.button("Trace shop_web.1 → localhost:6379 refused").press("Enter");
      await verdict("::1 port 6379");
      await map.card("blog_cron").click();
      await map.card("blog_mysql").click();
      await verdict("10.0.2.3 port 3307");
      assert.equal(traces.at(-1)?.From, "blog_cron.1.0123456789ab@node1");

      const zoom = await map.page.locator(".zoom span").textContent();
      await (await map.rowsOf("Flows")).filter({ hasText: /3307.*refused/ }).waitFor();
      await map.untilMap("scrolls");
      assert.equal(await map.page.locator(".zoom span").textContent(), zoom);
      await map.page.screenshot({ path: join(repositoryDir(), "dist/screenshots/failing-trace.png") });
    },
    viewports.laptop,
  );
});

const loneHost: Partial<AllOperations> = {
  ...daemonOf(() => sampleCluster({ stacks: 0 })),
  nodes: () => Promise.reject(new WeftError("NOT_IN_CLUSTER", "this host is in no cluster")),
  networks: () => [{ ...sampleNetwork, Name: "bridge" }],
  containers: () => [],
};

test("shows getting-started instructions on an empty host", () =>
  withMapOf(loneHost, async (map) => {
    await map.page.getByText("weft network create app").waitFor();
    await assertReadable(map, "empty");
  }));

test("search finds a container hidden in a collapsed group of 1000", () => {
  const containers = Array.from({ length: 1000 }, (_, at) => ({ ...sampleSummary, Name: `job-${at + 1}` }));
  return withMapOf({ ...loneHost, containers: () => containers }, async (map) => {
    const positions = await map.positions();
    assert.equal(positions["job-777"], undefined);
    await map.page.getByLabel("Search").fill("JOB-777");
    assert.deepEqual(Object.keys(await map.positions()), ["job-777"]);
    await map.page.getByLabel("Search").fill("nobody");
    await map.page.getByText("No matches").waitFor();
    await map.page.getByLabel("Search").fill("");
    assert.deepEqual(await map.positions(), positions);
    await map.card("881 more").click();
    await map.card("job-777").waitFor();
  });
});

test("supports search, selection, tracing and tables with only the keyboard", () =>
  withMapOf(daemonOf(sampleCluster), async (map) => {
    const { keyboard } = map.page;
    const press = async (keys: string) => {
      for (const key of keys.split(" ")) await keyboard.press(key);
      return map.page.locator(":focus").textContent();
    };
    await map.button("Tidy up").press("Enter");
    await press("/");
    await keyboard.type("report");
    assert.deepEqual(Object.keys(await map.positions()), ["shop_report", "shop_db"]);
    assert.match((await press("Escape Tab Tab Tab Tab Tab Tab Tab")) ?? "", /^node1/);
    assert.equal(await press("ArrowUp ArrowUp"), "shop_front");
    await press("ArrowDown Enter");
    await map.panel.getByRole("heading", { name: "shop_proxy" }).waitFor();
    await press("t ArrowRight Enter");
    await map.card("node2", ".failed").getByText("ends here").waitFor();
    const form = await Promise.all(
      ["From", "To", "Port"].map((name) => map.panel.getByLabel(name, { exact: true }).inputValue()),
    );
    assert.deepEqual(form, ["shop_proxy", "shop_app", "8000"]);
    await assertReadable(map, "trace");
    assert.equal(await press("Escape Tab Tab Tab Tab Tab Tab Enter"), "Node pairs");
    await map.page.getByRole("cell", { name: "1500" }).first().waitFor();
  }));

test("renders HTML in names and messages as plain text", () => {
  const script = `"><img src=x onerror=alert(1)></title></svg><script>alert(2)</script>`;
  const daemon: Partial<AllOperations> = {
    ...loneHost,
    containers: () => [
      {
        ...sampleSummary,
        Name: script,
        Image: script,
        Networks: [script],
        Labels: { [script]: `\u202e${script}` },
      },
    ],
    problems: async () => [
      sampleProblem("disk/test", "", { Check: script, Found: script, Advice: script, Nodes: ["node1"] }),
    ],
    events: ({ signal }) =>
      openStream([{ ...sampleEvent(1), Actor: { Id: "", Name: script, Attributes: { script } } }], signal),
    flows: () =>
      openStream(
        [
          {
            ...sampleFlow,
            Node: "node1",
            Reason: script,
            From: { Kind: "container", Name: script, Address: "", Network: script },
            To: { Kind: "external", Name: script, Address: "" },
          },
        ],
        AbortSignal.abort(),
      ),
    trace: () => Promise.reject(new WeftError("CONTAINER_NOT_FOUND", script)),
  };
  return withMapOf(daemon, async (map) => {
    await map.line("allowed", script, script).waitFor({ state: "attached" });
    const cards = map.page.locator(".card", { hasText: "<img" });
    await cards.filter({ hasText: "running" }).click();
    await map.panel.getByText("Labels").click();
    await map.panel.getByText(`${script}=\ufffd${script}`).waitFor();
    await (await map.rowsOf("Events")).getByText(script, { exact: true }).waitFor();
    await map.button("Trace from here").click();
    await cards.first().click();
    await map.panel.getByRole("status").getByText(script).waitFor();
    assert.equal(await map.page.locator("main img, main script").count(), 0);
  });
});

test("keeps long, similar container names distinguishable", () => {
  const names = ["payment", "invoice"].map(
    (word) => `customer-portal-production-${word}-worker-eu-central-1`,
  );
  const containers = [...names, "monitoring_node-exporter", names.join()].map((Name) => ({
    ...sampleSummary,
    Name,
    Networks: [`${Name}_backend`],
  }));
  return withMapOf({ ...loneHost, containers: () => containers }, async (map) => {
    await map.button("Hide").click();
    await map.page.getByRole("region", { name: "Flows" }).waitFor({ state: "detached" });
    for (const name of names) await map.card(name).click();
    await assertReadable(map, "long-names");
  });
});

test("expanding a service into tasks does not move anything else on the map", () =>
  withMapOf(daemonOf(sampleCluster), async (map) => {
    const positions = await map.positions();
    await map.card("shop_db").click();
    await map.button("Expand tasks").click();
    const { "shop_db.1": task, ...others } = await map.positions();
    assert.deepEqual([typeof task, others], ["string", positions]);
    await map.button("Close").click();
    await map.page.getByLabel("Filter").selectOption("engine podman");
    assert.deepEqual(Object.keys(await map.positions()), ["shop_db.1"]);
  }));

test("disconnects a tab that has been hidden for five minutes, and reconnects when it is visible", () => {
  const streams: AbortSignal[] = [];
  const events: AllOperations["events"] = ({ signal }) => {
    streams.push(signal);
    return openStream([], signal);
  };
  return withMapOf({ ...loneHost, events }, async ({ page }) => {
    const hide = (value: boolean) =>
      page.evaluate(
        `Object.defineProperty(document, "hidden", { value: ${value}, configurable: true }).dispatchEvent(new Event("visibilitychange"))`,
      );
    await page.clock.install();
    await hide(true);
    await page.clock.fastForward("05:00");
    await until("the stream is closed", () => streams[0]?.aborted === true);
    await hide(false);
    await page.getByRole("alert").waitFor({ state: "detached" });
    await until("a new stream is opened", () => streams.length === 2);
  });
});

test("says that it isn't live while weft ui is suspended", () =>
  withMapOf(daemonOf(sampleCluster), async ({ page }, ui) => {
    ui.signal("SIGSTOP");
    await page
      .getByRole("alert")
      .getByText("If it is suspended")
      .waitFor()
      .finally(() => ui.signal("SIGCONT"));
    await page.getByRole("alert").waitFor({ state: "detached" });
  }));

test("formats the commands in an outage message", () => {
  let isDown = false;
  const policies = () => (isDown ? assert.fail("run `weft up`") : []);
  return withMapOf({ ...daemonOf(sampleCluster), policies }, async ({ page }) => {
    isDown = true;
    await page.getByRole("alert").locator("code", { hasText: "weft up" }).waitFor();
  });
});

test("a fifth tab connects once another one is closed", () =>
  withMapOf(loneHost, async ({ page }) => {
    const open = async (until: string) => {
      const tab = await page.context().newPage();
      await tab.goto(page.url());
      await tab.getByText(until).waitFor();
      return tab;
    };
    const [second] = [await open("View from"), await open("View from"), await open("View from")];
    const fifth = await open("up to four open tabs");
    await second.close();
    await fifth.getByText("View from").waitFor();
    assert.equal(await fifth.getByRole("alert").count(), 0);
  }));

test("keeps the grouping after a reload, and the focus after a panel is closed with the keyboard", () =>
  withMapOf(daemonOf(sampleCluster), async (map) => {
    await map.button("By node").click();
    await map.page.reload();
    await map.page.locator(".frame.of-node").first().waitFor();
    for (const key of ["Enter", "t"]) {
      await map.card("shop_db").press(key);
      await map.button("Close").press("Enter");
      await map.card("shop_db", ":focus").waitFor();
    }
  }));
