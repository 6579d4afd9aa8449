// Counts what a cluster does while nothing happens. Raise a ceiling only for work that has to be periodic.

import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceFixture } from "../simulation/service-fixture.ts";

/** Per node and minute, averaged over a manager and its workers. */
const ceilings = { timers: 1100, requests: 50, writes: 0 };

for (const nodes of [3, 5])
  test(`${nodes} idle nodes write nothing, and each does a bounded amount of work`, async () => {
    const fixture = await ServiceFixture.create(nodes);
    const { cluster, manager } = fixture;
    await fixture.serve("web", { Replicas: nodes });
    await fixture.pass(15);

    const after = cluster.time.after.bind(cluster.time);
    let [timers, requests] = [0, 0];
    cluster.time.after = (...args) => {
      timers++;
      return after(...args);
    };
    const { revision } = manager.store;
    cluster.exchanges.subscribe(() => requests++);
    await fixture.pass(20);

    const writes = manager.store.revision - revision;
    const counts = { timers, requests, writes };
    for (const name of ["timers", "requests", "writes"] as const) {
      const rate = (3 * counts[name]) / nodes;
      assert.ok(rate <= ceilings[name], `${rate} ${name} per node and minute, over ${ceilings[name]}`);
    }
  });
