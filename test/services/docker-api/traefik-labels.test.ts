import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../src/api/index.ts";
import { sharedLabels } from "../../../src/services/docker-api/traefik-labels.ts";
import { taskRecord } from "../agent/agent-fixture.ts";

type Labels = Readonly<Record<string, string>>;

const labels = (rule: string, port?: number, name = "web"): Labels => ({
  "traefik.http.routers.web.rule": rule,
  ...(port && { [`traefik.http.services.${name}.loadbalancer.server.port`]: String(port) }),
});

/** The old task listens on 80. Each case has the labels before and after, and those that the old task gets. */
const cases: Readonly<Record<string, readonly [Labels, Labels, Labels]>> = {
  "a new rule": [labels("old", 80), labels("new", 80), labels("new", 80)],
  "a new port": [labels("old", 80), labels("new", 90), labels("new", 80)],
  "a first port label": [labels("old"), labels("new", 90), labels("new", 80)],
  "a renamed port label": [labels("old", 80), labels("new", 90, "app"), labels("new", 80, "app")],
};

for (const place of ["container", "service"] as const)
  for (const [name, [before, after, expected]] of Object.entries(cases))
    test(`an update with ${name} in the ${place}'s labels keeps each task reachable`, () => {
      const specWith = (Labels: Labels) => (place === "service" ? { Labels } : { Container: { Labels } });
      const [old, next] = [before, after].map((one, at) => {
        const task = taskRecord({ spec: { version: at, serviceVersion: at } }, specWith(one));
        const ports = [80 + 10 * at];
        const listeners = { checked: "", closed: [], open: ports, served: ports };
        return { ...task, status: { ...task.status, listeners } };
      });
      assert.ok(old && next);
      const [previous, spec] = [before, after].map((one) =>
        ServiceSpec.parse({ Name: "web", ...specWith(one) }),
      );
      assert.ok(previous && spec);
      const service = {
        id: old.service,
        created: 0,
        updated: 0,
        version: 1,
        taskVersion: 1,
        spec,
        previous: { spec: previous, taskVersion: 0 },
      };
      const traefikOnly = (all: Labels) =>
        Object.fromEntries(Object.entries(all).filter(([key]) => key.startsWith("traefik.")));

      assert.deepEqual(traefikOnly(sharedLabels(service, [old])(old)), before, "until the new task is ready");
      const labelsOf = sharedLabels(service, [old, next]);
      assert.deepEqual([labelsOf(old), labelsOf(next)].map(traefikOnly), [expected, after]);
    });
