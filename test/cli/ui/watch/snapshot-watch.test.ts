import assert from "node:assert/strict";
import { EventEmitter, on } from "node:events";
import { test } from "node:test";
import type { Event, FlowReport } from "../../../../src/api/index.ts";
import type { Snapshot } from "../../../../src/cli/ui/snapshot.ts";
import { SnapshotWatch } from "../../../../src/cli/ui/watch/snapshot-watch.ts";
import { abortOnDispose, WeftError } from "../../../../src/core/index.ts";
import {
  type AllOperations,
  sampleEvent,
  sampleFlow,
  sampleProblem,
  sampleSummary,
} from "../../../api/fake-service.ts";
import { daemonOf, openStream, type SampleCluster, sampleCluster } from "../sample-cluster.ts";
import { type TestDeps, withDeps } from "../test-deps.ts";

interface Fixture extends TestDeps {
  readonly watch: SnapshotWatch;
  /** Updates the fake cluster and emits an event of the given type. */
  readonly change: (type: Event["Type"], fields?: Partial<SampleCluster>) => void;
  /** Waits until the JSON of a snapshot field matches `pattern`. */
  readonly shows: (
    field: keyof Snapshot,
    pattern: RegExp,
    ...longerSleeps: readonly number[]
  ) => Promise<void>;
}

function withWatch(
  overrides: Partial<AllOperations>,
  work: (fixture: Fixture) => Promise<void>,
): Promise<void> {
  let cluster = sampleCluster();
  const emitter = new EventEmitter();
  const events: AllOperations["events"] = async function* ({ signal }) {
    for await (const [event] of on(emitter, "event", { signal })) yield event;
  };
  return withDeps({ ...daemonOf(() => cluster), events, ...overrides }, async (deps) => {
    const done = new AbortController();
    const watch = new SnapshotWatch(deps, done.signal);
    const change: Fixture["change"] = (Type, fields) => {
      cluster = { ...cluster, ...fields };
      emitter.emit("event", { ...sampleEvent(1), Type });
    };
    const shows: Fixture["shows"] = (field, pattern, ...longer) =>
      deps.clock.until(
        `${field} has ${pattern}`,
        () => pattern.test(JSON.stringify(watch.snapshot()[field])),
        ...longer,
      );
    try {
      await deps.clock.until("the watch subscribes to events", () => emitter.listenerCount("event") === 1);
      await work({ ...deps, watch, change, shows });
    } finally {
      done.abort();
    }
    await deps.clock.until("all streams are closed", () => emitter.listenerCount("event") === 0);
  });
}

const none = /^(\[\]|"")$/;
const never = () => new Promise<never>(() => {});

test("refreshes the network map as soon as the daemon emits an event", () =>
  withWatch({}, async ({ watch, change, shows, calls }) => {
    await watch.untilComplete();
    assert.deepEqual([watch.snapshot().gaps, watch.snapshot().pings.length], [[], 2]);
    await shows("traffic", /"bytesPerSecond":4000000/);
    change("container", { containers: [{ Node: "node2", Items: [sampleSummary] }] });
    await shows("items", /container:db@node2/);
    change("policy", {
      flows: [],
      policies: [true, false].map((HasNetwork) => ({
        Name: `${HasNetwork}`,
        Scope: "swarm",
        HasNetwork,
        Spec: { name: "", network: "app", select: {} },
      })),
    });
    await shows("traffic", none);
    await shows("policies", /^\[{"network":"app","names":\["true"\]}\]$/);
    await shows("events", /policy.*container/);
    assert.equal(
      [...new Set(calls.map(([name]) => name))].sort().join(" "),
      "clusterContainers clusterTasks events flows info networks nodes pingNodes policies problems services",
    );
    assert.equal(calls.filter(([name]) => name === "pingNodes" || name === "events").length, 2);
  }));

test("reruns node pings and health checks early when a node changes", () =>
  withWatch({}, async ({ change, clock, calls }) => {
    change("node");
    for (const wanted of ["pingNodes", "problems"])
      await clock.until(wanted, () => calls.filter(([name]) => name === wanted).length > 1, 5000);
  }));

test("keeps updating services on the map while a node is hung", () =>
  withWatch({ clusterContainers: never }, async ({ change, shows }) => {
    change("service", sampleCluster({ replicas: 2 }));
    await shows("items", /shop_db\.2/);
    await shows("gaps", /^\["still loading containers"\]$/);
    await shows("gaps", /^\["cannot load containers: the daemon did not respond within 45s/, 45_000);
  }));

test("keeps showing the containers of an unresponsive node", () =>
  withWatch({}, async ({ watch, change, shows }) => {
    await watch.untilComplete();
    change("node", { containers: [{ Node: "node2", Items: [], Failure: "it is away" }] });
    await shows("gaps", /cannot load containers from node2: it is away/);
    await shows("items", /"state":"node unreachable"/);
  }));

test("keeps showing the last known map while the daemon is down", () => {
  let [isDown, hasRestarted] = [false, false];
  const policies = () => {
    if (isDown) throw new WeftError("DAEMON_UNREACHABLE", "it is gone");
    return [];
  };
  return withWatch(
    { policies, clusterContainers: async () => (hasRestarted ? never() : sampleCluster().containers) },
    async ({ watch, change, shows, clock, calls }) => {
      await watch.untilComplete();
      const { items } = watch.snapshot();
      isDown = true;
      change("daemon", { info: { Name: "node1", StartedAt: "2027-01-01T00:00:00Z" } });
      await shows("outage", /it is gone/);
      assert.deepEqual(watch.snapshot().items, items);
      [isDown, hasRestarted] = [false, true];
      await shows("outage", none);
      await clock.until(
        "the event stream reopens",
        () => calls.filter(([name]) => name === "events").length === 2,
      );
      assert.deepEqual(watch.snapshot().items, items);
    },
  );
});

for (const [code, gaps, pings] of [
  ["NOT_IN_CLUSTER", none, 0],
  ["NOT_A_MANAGER", /showing this node only/, 2],
  ["NODE_CLONED", /showing this node only/, 2],
  ["NO_QUORUM", /showing this node only/, 2],
] as const)
  test(`falls back to the local host's view when the daemon returns ${code}`, () =>
    withWatch({ nodes: () => Promise.reject(new WeftError(code, "no")) }, async ({ watch, shows, calls }) => {
      await watch.untilComplete();
      await shows("items", /container:db@node1/);
      await shows("gaps", gaps);
      assert.equal(
        watch.snapshot().items.some(({ id }) => id === "service:shop_db"),
        code !== "NOT_IN_CLUSTER",
      );
      assert.equal(watch.snapshot().pings.length, pings);
      assert.ok(calls.some(([name]) => name === "problems"));
    }));

test("warns about incomplete flow data until the affected nodes report normally again", () => {
  let reports: FlowReport[] = [
    { Type: "missing", Node: "node2", Reason: "it is down" },
    { Type: "lost", Node: "node1", Source: "scanner", Count: 9 },
  ];
  const flows: AllOperations["flows"] = ({ follow, signal }) =>
    follow ? openStream([sampleFlow], signal) : openStream(reports, AbortSignal.abort());
  return withWatch({ flows }, async ({ shows }) => {
    await shows(
      "gaps",
      /flow data from node2 is incomplete: it is down.*node1 is incomplete: too many flows from scanner/,
    );
    await shows("traffic", /"bytesPerSecond":0/);
    reports = [];
    await shows("gaps", none, 30_000);
  });
});

test("shows traffic under a node's new name after the node is renamed", () =>
  withWatch({}, async ({ change, shows }) => {
    const nodes = sampleCluster().nodes.map((node) => ({
      ...node,
      Hostname: node.Hostname.replace("node2", "renamed"),
    }));
    change("node", {
      nodes,
      flows: [{ ...sampleFlow, Node: "node1", To: { Kind: "external", Name: "", Address: "192.0.2.2" } }],
    });
    await shows("traffic", /"to":"node:renamed"[^}]*"bytesPerSecond":2048/);
  }));

test("shows warnings on the map for incomplete data", () =>
  withWatch(
    { clusterContainers: async () => [{ Node: "node2", Items: [], Failure: "it is away" }] },
    async ({ change, shows }) => {
      change("node", { flows: sampleCluster({ replicas: 23 }).flows });
      await shows("gaps", /cannot load containers from node2: it is away.*grouped by service/);
    },
  ));

test("reads the problems again when a container changes", () => {
  let listed = [];
  return withWatch({ problems: async () => listed }, async ({ watch, change, shows }) => {
    await watch.untilComplete();
    listed = [sampleProblem("container/crash-loop", "db", { Nodes: ["node2"] })];
    change("container");
    await shows("problems", /container:db@node2/);
  });
});

test("raises no alarm for pings that were sent while a node was down", () =>
  withWatch(
    {
      pingNodes: async () => [
        { From: "node1", To: "node3", Problems: [{ Code: "no-response", Message: "silent" }] },
      ],
    },
    async ({ watch }) => {
      await watch.untilComplete();
      assert.deepEqual([watch.snapshot().pings.length, watch.snapshot().problems], [1, []]);
    },
  ));

test("starts pinging other nodes once the host joins a cluster as a worker", () => {
  let error = new WeftError("NOT_IN_CLUSTER", "no");
  return withWatch({ nodes: () => Promise.reject(error) }, async ({ change, shows }) => {
    error = new WeftError("NOT_A_MANAGER", "no");
    change("node");
    await shows("pings", /From/);
  });
});

test("attributes traffic to the right node after the node's IP address changes", () =>
  withWatch({}, async ({ change, shows }) => {
    const Address = "198.51.100.7";
    change("service", {
      nodes: sampleCluster().nodes.map((node) => (node.Hostname === "node2" ? { ...node, Address } : node)),
    });
    await shows("items", /198\.51\.100\.7/);
    change("policy", { flows: [{ ...sampleFlow, To: { Kind: "external", Name: Address, Address } }] });
    await shows("traffic", /"to":"node:node2"/);
  }));

test("keeps only the last 200 events received, sorted by time", () => {
  const all = Array.from({ length: 201 }, (_, at) => ({
    ...sampleEvent(at),
    Time: new Date(1000 - at).toISOString(),
  }));
  const waiting: Event[] = [];
  const events = () => openStream(waiting.splice(0), AbortSignal.abort());
  return withDeps({ ...daemonOf(sampleCluster), events }, async (deps) => {
    using done = abortOnDispose();
    const watch = new SnapshotWatch(deps, done.signal);
    const ids = () => watch.snapshot().events.map(({ Id }) => Id);
    await deps.clock.until(
      "the watch refreshes",
      () => deps.calls.filter(([name]) => name === "info").length > 1,
    );
    waiting.push(...all);
    await deps.clock.until("all events arrive", () => ids().includes("200"));
    assert.deepEqual(
      ids(),
      all.slice(1).map(({ Id }) => Id),
    );
  });
});

test("the map is complete for a read-only user, who may not probe the nodes", () =>
  withWatch({ pingNodes: () => Promise.reject(new WeftError("READ_ONLY", "denied")) }, async ({ watch }) => {
    await watch.untilComplete();
    assert.deepEqual([watch.snapshot().gaps, watch.snapshot().pings], [[], []]);
  }));

test("reopens the flow stream after a suspension, so that its backlog doesn't count as traffic", () => {
  const streams: AbortSignal[] = [];
  const flows: AllOperations["flows"] = ({ follow, signal }) => {
    const isFirst = follow && streams.push(signal) === 1;
    const reports: FlowReport[] = [
      { Type: "complete", Node: sampleFlow.Node },
      { ...sampleFlow, Bytes: isFirst ? 5000 : 0 },
    ];
    return openStream(reports, follow ? signal : AbortSignal.abort());
  };
  return withWatch({ flows }, async ({ watch, shows, clock }) => {
    await shows("traffic", /"bytesPerSecond":[1-9]/);
    const changed = watch.untilChanged();
    clock.skip(4000);
    await clock.until("the stream is reopened", () => streams.length === 2 && streams[0].aborted);
    await changed;
    assert.deepEqual(
      watch.snapshot().traffic.map(({ bytesPerSecond }) => bytesPerSecond),
      [0],
    );
  });
});
